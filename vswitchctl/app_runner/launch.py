"""The options of `vswitchctl app run`, and the start of the process that runs the apps."""

import json
import os
import re
import sys
from pathlib import Path
from typing import Final, NamedTuple, NoReturn

from vswitchctl.runtime.process_name import process_name

RYU_CHECKOUTS: Final = ("~/ryu", "/opt/ryu")
"""Ryu's samples are found here without an option. Mininet's installer uses the first place."""

FETCH_RYU: Final = "git clone --depth 1 https://github.com/faucetsdn/ryu ~/ryu"


class Options(NamedTuple):
    apps: list[str]
    """Files and names of modules."""
    settings: list[list[str]]
    """The options for oslo.config, each with its value."""
    user_flags: str
    samples: str
    """The folder ryu/app of a checkout of Ryu."""
    listen: str
    key_file: str
    cert_file: str
    ca_file: str
    bridges: dict[str, str]
    """The address of the controller of each applied bridge on this host, as far as the daemon has told."""
    ovs_remote: str
    """The database of Open vSwitch that has these bridges."""
    clear_tables: bool = False


def is_file_name(app: str) -> bool:
    return app.endswith(".py") or "/" in app


def split_arguments(words: list[str]) -> tuple[list[str], list[list[str]]]:
    """Separate the apps from the options, which no app has registered yet.

    The word after an option is its value, unless it is a Python file or a module of Ryu.
    """
    apps: list[str] = []
    options: list[list[str]] = []
    may_be_value = False
    for word in words:
        is_option = re.match(r"--?[A-Za-z]", word) is not None
        if word.partition("=")[0] == "--app-lists":
            apps += filter(None, word.partition("=")[2].split(","))
            is_option = False
        elif is_option:
            options.append([word])
        elif may_be_value and not word.endswith(".py") and not word.startswith(("ryu.", "os_ken.")):
            options[-1].append(word)
        else:
            apps += word.split(",")
        may_be_value = is_option and "=" not in word
    return apps, options


def default_address() -> str:
    """Return a socket in the user's home, because the path must stay valid after a logout."""
    return f"unix:{Path.home()}/.vswitchctl/app.sock"


def become_manager(options: Options) -> NoReturn:
    """Replace this process with a new interpreter, which has imported nothing that gevent patches.

    The process keeps its name, so that `killall ryu-manager` and `pkill -f ryu-manager` end it in a sandbox.
    """
    arguments = [
        sys.executable,
        "-u",
        "-P",
        "-m",
        "vswitchctl.app_runner",
        process_name(),
        json.dumps(options),
    ]
    os.execv(sys.executable, arguments)  # noqa: S606
