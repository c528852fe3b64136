"""`racos service`: a member that systemd starts, watches over and starts again."""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Annotated, Final

import typer

import racos
from racos.endpoints import listed
from racos.paths import exists, is_dir, is_file
from racos.unix_socket import socket_path

from .help import Commands
from .spec import ClusterError

UNITS: Final = Path("etc/systemd/system")
SETTINGS: Final = Path("etc/racos")
_RUNNING: Final = Path("/run/systemd/system")  # there where systemd started the machine
_DEVICES: Final = Path("/dev")
_SYSTEMCTL_SECONDS: Final = 60
_NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,63}")
_ASSIGNMENT: Final = re.compile(r"""^\s*ETCD_(\w+)\s*=[ \t]*(?:"(.*)"|'(.*)'|(.*?))[ \t]*$""", re.M)
_KEY_FILE: Final = re.compile(r"(,(?:pub|priv)-key=)([^,]+)")  # of --auth-token
_STREAMS: Final = ("default", "stderr", "stdout")  # of --log-outputs

service_app = typer.Typer(
    help="A member as a service of this machine (systemd).",
    cls=Commands,
    no_args_is_help=True,
    rich_markup_mode=None,
)

Unit = Annotated[str, typer.Option(metavar="NAME", help="Name of the service.")]
Root = Annotated[
    Path, typer.Option(metavar="DIR", help="Write below DIR, for an image, and start nothing.")
]
_DESCRIPTION = "Racos, a replicated key-value store"
_PASS_ON = {"allow_extra_args": True, "ignore_unknown_options": True}


@service_app.command("install", context_settings=_PASS_ON)
def install_command(
    context: typer.Context,
    unit: Unit = "racos",
    user: Annotated[
        str, typer.Option(metavar="NAME", help="Run as this user, not as one made for it.")
    ] = "",
    replace: Annotated[
        bool, typer.Option("--replace", help="Write new settings over those that are there.")
    ] = False,
    root: Root = Path("/"),
) -> None:
    """Write a service and its settings, and start it, now and whenever the machine does.

    All other flags are those of `racos serve`.
    """
    _check_name(unit)
    data = Path("/var/lib") / unit
    settings, service = _files(root, unit)
    is_kept = exists(settings) and not replace
    if is_kept and context.args:
        raise ClusterError(f"{settings} is there already: edit it, or give --replace")
    texts = {"data-dir": str(data), **(_kept(settings) if is_kept else _settings(context.args))}
    if not user:
        _check_readable(Path(sys.executable), Path(racos.__file__))
        if Path(texts["data-dir"]) != data:
            raise ClusterError(f"--data-dir other than {data} needs a --user whose it is")
    was_there, places = exists(service), _written_places(texts, data)
    if not is_kept:
        settings.parent.mkdir(parents=True, exist_ok=True)
        _write(settings, _environment(texts), 0o600)
        print(f"wrote {settings}")
    service.parent.mkdir(parents=True, exist_ok=True)
    _keep_foreign(service)
    _write(service, _unit_text(unit, user, places), 0o644)
    print(f"wrote {service}")
    for place in places:
        print(f"{place} must be there, and {user or 'the user of the service'} able to write in it")
    if _can_start(root):
        _systemctl("daemon-reload")
        # Not waited for: the first member of a cluster is ready when others are there.
        _systemctl("enable", "--now", "--no-block", unit)
        print(f"started; see `systemctl status {unit}` and `journalctl -u {unit}`")
        if was_there:
            print(f"if it ran before, it goes on as it was until `systemctl restart {unit}`")
    else:
        print(f"to start it: systemctl enable --now {unit}")


@service_app.command("uninstall")
def uninstall_command(unit: Unit = "racos", root: Root = Path("/")) -> None:
    """Stop the service and remove it. Its data and settings stay."""
    _check_name(unit)
    settings, service = _files(root, unit)
    if not exists(service):
        raise ClusterError(f"no service {unit}: {service} is not there")
    _keep_foreign(service)
    if _can_start(root):
        _systemctl("disable", "--now", unit)
    service.unlink()
    if _can_start(root):
        _systemctl("daemon-reload")
    print(f"removed {service}; {settings} and the data stay")


def _keep_foreign(service: Path) -> None:
    """Copy a unit that was not written here: etcd's may be the only record of its flags."""
    if not is_file(service) or _DESCRIPTION.encode() in service.read_bytes():
        return
    copy = service.with_name(f"{service.name}.before-racos")
    while os.path.lexists(copy):
        copy = copy.with_name(f"{copy.name}~")
    shutil.copy2(service, copy)
    print(f"{service} was not written by racos; kept it as {copy}")


def _check_name(unit: str) -> None:
    if not _NAME.fullmatch(unit):
        raise ClusterError(f'--unit "{unit}": use letters, digits, "-", "_" and "."')


def _files(root: Path, unit: str) -> tuple[Path, Path]:
    return root / SETTINGS / f"{unit}.env", root / UNITS / f"{unit}.service"


def _settings(flags: list[str]) -> dict[str, str]:
    """The flags as they would be understood. ClusterError if a node could not start with them."""
    from racos.node.settings.config import configure
    from racos.node.settings.flags import Asked, ConfigError, read

    try:
        given = read(flags, {})
        configure(given)
    except ConfigError as error:
        raise ClusterError(str(error)) from None
    except Asked:
        raise ClusterError("`racos serve --help` lists the flags of a member") from None
    return {name: _anchored(name, text) for name, text in given.texts.items()}


def _anchored(name: str, text: str) -> str:
    """With whole paths: the service does not run where they were typed."""
    if text and (name == "data-dir" or name.endswith("-file")):
        return os.path.abspath(text)
    if name == "log-outputs":
        return ",".join(
            word if word in _STREAMS else os.path.abspath(word) for word in listed(text)
        )
    if name == "auth-token":
        return _KEY_FILE.sub(lambda found: found[1] + os.path.abspath(found[2]), text)
    if name.endswith("-urls"):
        for url in listed(text):
            if (path := socket_path(url)) is not None and not os.path.isabs(path):
                raise ClusterError(f"--{name} {url}: a service needs a whole path, unix:///..")
    return text


def _kept(settings: Path) -> dict[str, str]:
    """The flags in a file of settings, which people edit."""
    text = settings.read_text("utf-8", "surrogateescape")
    # Not decoded for it: systemd reads the file itself, and would not find what was found here.
    if "\0" in text or re.match("\ufeff[ \t]*ETCD_", text):
        raise ClusterError(f"{settings}: save it as UTF-8 without a byte order mark, for systemd")
    found = _ASSIGNMENT.findall(text)
    return {
        name.lower().replace("_", "-"): re.sub(r"\\(.)", r"\1", double) or single or plain
        for name, double, single, plain in found
    }


def _written_places(texts: dict[str, str], data: Path) -> list[Path]:
    """The directories that the member writes in, but for the one that systemd makes for it."""
    files = [word for word in listed(texts.get("log-outputs", "")) if word not in _STREAMS]
    for name, text in texts.items():
        if name.startswith("listen-"):
            files += filter(None, map(socket_path, listed(text)))
    places = {Path(texts["data-dir"]), *(Path(file).parent for file in files)}
    return sorted(place for place in places if {data, _DEVICES}.isdisjoint((place, *place.parents)))


def _environment(texts: dict[str, str]) -> str:
    """What systemd reads: in double quotes only these two characters mean something."""
    lines = ["# Flags of `racos serve` as variables. After a change: systemctl restart."]
    for name, text in sorted(texts.items()):
        if "\n" in text:
            raise ClusterError(f"--{name} has a line end in it")
        quoted = text.replace("\\", "\\\\").replace('"', '\\"')
        lines.append(f'ETCD_{name.upper().replace("-", "_")}="{quoted}"')
    return "\n".join(lines) + "\n"


def _check_readable(*paths: Path) -> None:
    """Whether a user made for the service can run what is installed here."""
    for path in paths:
        for part in (path.resolve(), *path.resolve().parents):
            wanted = 0o001 if is_dir(part) else 0o004
            if not part.stat().st_mode & wanted:
                raise ClusterError(
                    f"{part} is closed to other users: install Racos where all may read it, such "
                    "as in /opt, or give a --user"
                )


def _unit_text(unit: str, user: str, places: list[Path]) -> str:
    command = f"{_quoted(sys.executable)} -P -m racos_cluster.cli serve"
    who = f"User={user}" if user else "DynamicUser=yes"
    where = "".join(f"\nReadWritePaths={_quoted(str(place))}" for place in places)
    return f"""\
[Unit]
Description={_DESCRIPTION} ({unit})
Wants=network-online.target
After=network-online.target

[Service]
Type=notify
{who}
EnvironmentFile=/{SETTINGS}/{unit}.env
ExecStart={command}
StateDirectory={unit}
StateDirectoryMode=0700{where}
# A member of a new cluster is ready when most others are there.
TimeoutStartSec=infinity
Restart=always
RestartSec=5
LimitNOFILE=1048576

CapabilityBoundingSet=
LockPersonality=yes
NoNewPrivileges=yes
PrivateDevices=yes
PrivateTmp=yes
ProtectClock=yes
ProtectControlGroups=yes
ProtectHome=read-only
ProtectHostname=yes
ProtectKernelLogs=yes
ProtectKernelModules=yes
ProtectKernelTunables=yes
ProtectSystem=strict
RestrictAddressFamilies=AF_INET AF_INET6 AF_UNIX
RestrictNamespaces=yes
RestrictRealtime=yes
RestrictSUIDSGID=yes
SystemCallArchitectures=native
UMask=0077

[Install]
WantedBy=multi-user.target
"""


def _quoted(text: str) -> str:
    """A word of a unit file, in which `%` begins a specifier and `$` a variable."""
    escaped = text.replace("\\", "\\\\").replace('"', '\\"').replace("%", "%%").replace("$", "$$")
    return f'"{escaped}"' if re.search(r"[\s\"'\\]", text) else escaped


def _write(path: Path, text: str, mode: int) -> None:
    """All or nothing: a service never starts from half a file."""
    new = path.with_name(f"{path.name}.new")
    with open(os.open(new, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, mode), "w") as file:
        file.write(text)
    new.chmod(mode)
    new.replace(path)


def _can_start(root: Path) -> bool:
    return root == Path("/") and is_dir(_RUNNING) and shutil.which("systemctl") is not None


def _systemctl(*words: str) -> None:
    try:
        done = subprocess.run(
            ["systemctl", *words],
            check=False,
            capture_output=True,
            text=True,
            timeout=_SYSTEMCTL_SECONDS,
        )
    except subprocess.TimeoutExpired:
        raise ClusterError(f"systemctl {' '.join(words)} did not end in time") from None
    if done.returncode:
        reason = done.stderr.strip().splitlines()[-1:] or ["failed"]
        raise ClusterError(f"systemctl {' '.join(words)}: {reason[0]}")
