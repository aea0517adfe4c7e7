"""Name the socket on which `app run` reports what its apps have done, and format their lines."""

import hashlib
from collections.abc import Sequence

from vswitchctl.runtime.time_scale import scaled

TIMEOUT = scaled(2.0)

LISTENER_VARIABLE = "APP_RUN_QUESTIONS_FD"
"""The Python client passes a socket of its own, because it cannot reach an abstract one in a sandbox."""

EARLIER_RUN = "older than the running app"


def socket_name(controller: str) -> str:
    """Return the abstract Unix socket on which the apps at a controller's address answer questions."""
    return f"\0vswitchctl-app-{hashlib.sha256(controller.encode()).hexdigest()}"


def describe_lines(lines: Sequence[str]) -> str:
    return ", called from ".join(lines)


def lines_suffix(lines: Sequence[str]) -> str:
    """Return a text such as ' (app.py:12, called from app.py:25)', or '' without lines."""
    return f" ({describe_lines(lines)})" if lines else ""
