"""Tells the service manager how this process is: systemd's protocol for units of Type=notify."""

import logging
import os
import socket

log = logging.getLogger(__name__)


def notify(*lines: str) -> None:
    """Send lines such as `READY=1` to $NOTIFY_SOCKET; nothing if nobody asked for them."""
    address = os.environ.get("NOTIFY_SOCKET", "")
    if not address:
        return
    if address.startswith("@"):  # in the abstract namespace
        address = "\0" + address[1:]
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_CLOEXEC) as sender:
            sender.setblocking(False)
            sender.sendto("\n".join(lines).encode(), address)
    except (OSError, ValueError) as error:
        log.warning("notify.failed $NOTIFY_SOCKET: %s", error)
