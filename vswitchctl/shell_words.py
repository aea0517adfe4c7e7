"""Quotes the names in the commands that messages suggest, so that a user can paste them into a shell."""

import os
import shlex
from pathlib import PurePath

DAEMON_LOG = "/var/lib/vswitchctl/daemon.log by default, or 'journalctl -u vswitchctl' for the service"
"""The words by which a remedy names the daemon's log."""


def shell_word(name: str | PurePath) -> str:
    """Return the name as one word of a shell command. A path never looks like an option."""
    text = str(name)
    if isinstance(name, PurePath) and text.startswith("-"):
        text = f"./{text}"
    if text.isprintable():
        return shlex.quote(text)
    # Our output escapes control characters, so use a quotation with escapes (POSIX.1-2024, XCU 2.2.4).
    escaped = "".join(f"\\{byte:03o}" for byte in os.fsencode(text))
    return f"$'{escaped}'"


def shell_command(start: str, *arguments: str | PurePath, **options: str | PurePath | bool) -> str:
    """Return the command that begins with the words in `start`, which are not quoted.

    An option such as `keep_nvram=True` becomes `--keep-nvram`, and is left out if it is false or empty.
    If an argument begins with '-', the options come first and end with `--`.
    """
    flags = []
    for key, value in options.items():
        flag = "--" + key.replace("_", "-")
        if value is True:
            flags.append(flag)
        elif value:
            flags += [flag, shell_word(value)]
    words = [shell_word(argument) for argument in arguments]
    if any(isinstance(argument, str) and argument.startswith("-") for argument in arguments):
        return " ".join([start, *flags, "--", *words])
    return " ".join([start, *words, *flags])
