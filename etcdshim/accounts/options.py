"""What `--auth-token` asks for: `simple`, or `jwt,sign-method=..,pub-key=..,priv-key=..,ttl=..`."""

from collections.abc import Callable

from etcdshim.accounts.tokens import SimpleTokens, Tokens
from etcdshim.backend import Backend


class BadTokenOption(ValueError):
    """One line that says what to change."""


def tokens_of(
    text: str, simple_ttl_seconds: float, parse_seconds: Callable[[str], float]
) -> Callable[[Backend], Tokens]:
    """Makes the tokens that a member uses. Raises BadTokenOption, or OSError for a key's file."""
    kind, *words = text.split(",")
    options: dict[str, str] = {}
    for word in words:
        name, equals, value = word.partition("=")
        if not equals or name in options:
            raise BadTokenOption(f'"{word}" is not NAME=VALUE, or given twice')
        options[name] = value
    if kind == "simple":
        return lambda backend: SimpleTokens(backend, simple_ttl_seconds)
    if kind != "jwt":
        raise BadTokenOption(f'"{kind}" is not a kind of token: want simple or jwt')
    try:
        from etcdshim.accounts.web_tokens import WebTokens, read_key
    except ImportError as error:
        raise BadTokenOption(f"jwt needs PyJWT: pip install 'racos[jwt]' ({error})") from None
    key = read_key(options, parse_seconds)
    return lambda backend: WebTokens(backend, key)
