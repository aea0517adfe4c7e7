"""Send the user's login name to the local daemon, so that the history can show it."""

import os
import pwd
from contextlib import suppress

from vswitchctl.model.views.api_requests import USER_HEADER, USER_NAME


def login_name() -> str:
    """Return the name with which the user has logged in, even after sudo or su, or '' if it is unknown."""
    name = os.environ.get("SUDO_USER")
    if name:
        return name
    with suppress(OSError):  # A service or a container has no login session.
        return os.getlogin()
    with suppress(KeyError):
        return pwd.getpwuid(os.geteuid()).pw_name
    return ""


def login_headers() -> dict[str, str]:
    """Return the headers for the daemon's Unix socket. Without them, the daemon records the user ID."""
    name = login_name()
    return {USER_HEADER: name} if USER_NAME.fullmatch(name) else {}
