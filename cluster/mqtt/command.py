"""The command line of `racos mqtt`."""

import logging
from pathlib import Path
from typing import Annotated

import typer

from racos.tls.client import ClientTls

from ..connection import CaCert, Cert, CertKey, Password
from ..spec import ClusterError
from .settings import Broker, Settings, Version, endpoints_of, password_of

__all__ = ["app"]

app = typer.Typer(add_completion=False, rich_markup_mode=None, pretty_exceptions_enable=False)


@app.command()
def mqtt(
    broker: Annotated[str, typer.Option(help="mqtt://[USER@]HOST[:PORT], or mqtts:// with TLS.")],
    endpoints: Annotated[
        str, typer.Option(help="Members of Racos.", envvar="ETCDCTL_ENDPOINTS")
    ] = "127.0.0.1:2379",
    prefix: Annotated[
        str | None, typer.Option(help="Send changes of keys that begin so; '' for all.")
    ] = None,
    topic: Annotated[
        str | None, typer.Option(help="Where to: {key}, or {name}, the key without the prefix.")
    ] = None,
    subscribe: Annotated[
        str | None, typer.Option(help="Take in messages of these topics; + and # as in MQTT.")
    ] = None,
    into: Annotated[
        str | None,
        typer.Option(help="Their keys: {topic}, or {name}, the topic from the first + or # on."),
    ] = None,
    name: Annotated[
        str, typer.Option(help="Tells bridges of one cluster or broker apart.")
    ] = "bridge",
    broker_password_file: Annotated[
        Path | None, typer.Option(help="Has the broker's password; else the variable has it.")
    ] = None,
    broker_password: Annotated[
        str, typer.Option(help="Not to be typed.", envvar="RACOS_MQTT_PASSWORD", hidden=True)
    ] = "",
    mqtt_version: Annotated[
        Version, typer.Option(help="What the broker speaks; tried after 5 is refused, too.")
    ] = Version.V5,
    broker_cacert: Annotated[str, typer.Option(help="Authorities of the broker.")] = "",
    broker_cert: Annotated[str, typer.Option(help="Certificate to show to the broker.")] = "",
    broker_key: Annotated[str, typer.Option(help="Its key.")] = "",
    cacert: CaCert = "",
    cert: Cert = "",
    key: CertKey = "",
    user: Annotated[
        str, typer.Option(help="NAME or NAME:PASSWORD, if Racos asks.", envvar="ETCDCTL_USER")
    ] = "",
    password: Password = "",
) -> None:
    """Send changes of keys to an MQTT broker, write its messages to keys, or both."""
    secret = password_of(broker_password_file, broker_password)
    identity = ClientTls(broker_cacert, broker_cert, broker_key)
    place = Broker.read(broker, secret, identity, mqtt_version)
    settings = Settings.read(name, place, (prefix, topic), (subscribe, into))
    members = endpoints_of(endpoints)
    import asyncio  # not for --help

    try:
        from .bridge import run
        from .store import Store
    except ModuleNotFoundError as error:
        raise ClusterError(f"{error}: pip install 'racos[mqtt]'") from None
    logging.basicConfig(format="%(asctime)s %(levelname)s %(message)s", level=logging.WARNING)
    logging.getLogger("racos.mqtt").setLevel(logging.INFO)
    # The bridge itself says what becomes of connections.
    logging.getLogger("mqtt").setLevel(logging.CRITICAL)
    caller, _, own = user.partition(":")
    tls = ClientTls(cacert, cert, key)
    asyncio.run(run(settings, lambda: Store(members, tls, caller, own or password)))
