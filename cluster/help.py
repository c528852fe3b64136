"""How `--help` lists commands: at once, each with its whole sentence, however narrow it is."""

from typing import Any

from typer.core import TyperGroup

_UNCUT = 1000  # characters
_TYPERS = ("help", "install_completion", "show_completion")  # flags that typer adds


class Commands(TyperGroup):
    """For `typer.Typer(cls=Commands)`."""

    def get_params(self, ctx: Any) -> Any:
        params = super().get_params(ctx)
        for param in params:
            if param.name in _TYPERS and param.default is None:
                # To check a None, typer loads pydantic, which takes longer than all of a --help.
                param.default = False
        return params

    def format_commands(self, ctx: Any, formatter: Any) -> None:
        rows = [
            (name, command.get_short_help_str(_UNCUT))
            for name in self.list_commands(ctx)
            if (command := self.get_command(ctx, name)) is not None and not command.hidden
        ]
        with formatter.section("Commands"):
            formatter.write_dl(rows)
