"""The options of `vswitchctl app run`, and the start of the process that runs the apps."""

from __future__ import annotations

import json
import os
import sys
from pathlib import Path
from typing import NamedTuple, NoReturn


class Options(NamedTuple):
    files: list[str]
    listen: str
    observe_links: bool
    verbose: bool
    key_file: str
    cert_file: str
    ca_file: str


def default_address() -> str:
    """Return a socket in the user's home, because the path must stay valid after a logout."""
    return f"unix:{Path.home()}/.vswitchctl/app.sock"


def become_manager(options: Options) -> NoReturn:
    """Replace this process with a new interpreter, which has imported nothing that eventlet patches."""
    arguments = [sys.executable, "-u", "-P", "-m", "vswitchctl.app_runner", json.dumps(options)]
    os.execv(sys.executable, arguments)  # noqa: S606
