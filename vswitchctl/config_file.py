"""Load the settings in /etc/vswitchctl/vswitchctl.conf into environment variables.

Existing variables are not overwritten. Child processes inherit the settings.
"""

import os
import re
from collections.abc import Collection, Iterable, Mapping, MutableMapping
from pathlib import Path
from typing import Final
lazy from difflib import get_close_matches

from vswitchctl import durable
from vswitchctl.errors import UserError
from vswitchctl.shell_words import shell_word

FILE: Final = "/etc/vswitchctl/vswitchctl.conf"

VARIABLE: Final = "VSWITCHCTL_CONFIG"
"""This environment variable names another configuration file. An empty value disables the file."""

PREFIX: Final = "VSWITCHCTL_"

CLIENT: Final = ("url", "token_file", "ca_file")
"""Only the command-line client uses these settings. Each is also a command-line option."""

_USER_PATHS: Final = ("token_file", "ca_file")
"""Each user may have these files in another place."""

_HOST_PATHS: Final = (
    *("run_dir", "state_dir", "pki_dir", "system_ovs_rundir", "ovs_rundir"),
    *("api_socket", "api_cert", "api_key"),
)
"""The daemon and the commands of all users must agree on these paths."""

_REMOTES: Final = ("intent_remote", "ovs_remote")
_UNIX: Final = "unix:"

_LINE: Final = re.compile(r"(?:export\s+)?(?P<name>[\w-]+)\s*=\s*(?P<value>.*)", re.ASCII)
_QUOTED: Final = re.compile(r"""(["'])(?P<text>.*)\1\s*(?:#.*)?""")
_COMMENT: Final = re.compile(r"(?:^|\s+)#.*")


def path() -> Path | None:
    """Return the path of the configuration file, or None if it is disabled. The file need not exist."""
    name = os.environ.get(VARIABLE, FILE)
    return Path(name) if name else None


def read() -> dict[str, str]:
    """Return the values of the settings by their lowercase names. Raise UserError if the file is invalid."""
    file = path()
    if file is None:
        return {}
    try:
        text = file.read_text(encoding="utf-8-sig")
    except FileNotFoundError:
        return {}
    except PermissionError as error:
        raise UserError(
            f"cannot read {file}: {error.strerror}",
            f"to make the file readable, run: sudo chmod a+r {shell_word(file)}",
        ) from error
    except UnicodeDecodeError as error:
        raise UserError(
            f"cannot read {file}: the file is not valid UTF-8", "save the file as UTF-8"
        ) from error
    found: dict[str, str] = {}
    for number, line in enumerate(text.splitlines(), 1):
        if not line.strip() or line.lstrip().startswith("#"):
            continue
        match = _LINE.fullmatch(line.strip())
        if match is None:
            raise UserError(
                f"{file}:{number}: invalid line '{line.strip()}'", "write each setting as NAME = VALUE"
            )
        name = _setting_name(match)
        if name in found:
            raise UserError(
                f"{file}:{number}: the setting {name} appears twice", "delete one of the two lines"
            )
        quoted = _QUOTED.fullmatch(match["value"])
        value = quoted["text"] if quoted else _COMMENT.sub("", match["value"]).strip()
        found[name] = _check_path(name, value, f"{file}:{number}")
    return found


def _split_path(name: str, value: str) -> tuple[str, str]:
    """Return the text before the path in a value, and the path, which is empty if the value has none."""
    if name in _REMOTES and value.startswith(_UNIX):
        return _UNIX, value.removeprefix(_UNIX)
    return "", value if name in (*_USER_PATHS, *_HOST_PATHS) else ""


def _make_absolute(name: str, value: str) -> str:
    """Return the value of a setting with its path resolved as the user's shell would resolve it."""
    scheme, text = _split_path(name, value)
    if not text or text.startswith("/"):
        return value
    try:
        return f"{scheme}{Path(text).expanduser().absolute()}"
    except RuntimeError as error:
        raise UserError(
            f"the setting {name} has the path {text}, but that home directory is unknown",
            "write the whole path, beginning with /",
        ) from error


def _check_path(name: str, value: str, place: str) -> str:
    """Return a value of the settings file. Raise UserError if it would not mean one path everywhere."""
    _, text = _split_path(name, value)
    if not text or text.startswith("/") or (name in _USER_PATHS and text.startswith("~")):
        return _make_absolute(name, value)
    if text.startswith("$"):
        raise UserError(
            f"{place}: {name} begins with a variable, but variables are not expanded in this file",
            "write the whole path, beginning with /",
        )
    depends_on = "the user of each command" if text.startswith("~") else "the current directory"
    raise UserError(
        f"{place}: the path {text} of {name} depends on {depends_on}",
        f"write the whole path, as in: {name} = {_make_absolute(name, value)}",
    )


def load(environment: MutableMapping[str, str]) -> None:
    """Copy the settings of the file into the environment, without overwriting existing variables.

    The host's paths in the variables become absolute, because child processes run in other directories.
    """
    for variable, value in list(environment.items()):
        name = variable.removeprefix(PREFIX).lower()
        if variable.startswith(PREFIX) and name not in _USER_PATHS:
            environment[variable] = _make_absolute(name, value)
    for name, value in read().items():
        environment.setdefault(f"{PREFIX}{name.upper()}", value)


def save(settings: Mapping[str, str], environment: MutableMapping[str, str]) -> None:
    """Write settings into the file and the environment, and keep all other lines of the file.

    Raise OSError if the file cannot be written. If the file is disabled, only the environment changes.
    """
    environment.update({f"{PREFIX}{name.upper()}": value for name, value in settings.items()})
    file = path()
    current = read()
    changed = {name: value for name, value in settings.items() if current.get(name) != value}
    if file is None or not changed:
        return
    file = file.resolve()
    old_lines = file.read_text(encoding="utf-8-sig").splitlines() if file.exists() else []
    lines = []
    for line in old_lines:
        match = _LINE.fullmatch(line.strip())
        if match is None or _setting_name(match) not in changed:
            lines.append(line)
    lines += [f"{name} = {value}" for name, value in changed.items()]
    if not file.parent.exists():
        durable.make_directory(file.parent, 0o755)
        file.parent.chmod(0o755)  # The commands of all users read the file, whatever the umask.
    text = "".join(f"{line}\n" for line in lines)
    durable.write(file, text.encode(), file.stat().st_mode if file.exists() else 0o644)


def _setting_name(line: re.Match[str]) -> str:
    return line["name"].lower().replace("-", "_").removeprefix(PREFIX.lower())


def replaced(environment: Mapping[str, str], names: Iterable[str]) -> list[str]:
    """Return the settings whose value in the environment differs from their value in the file."""
    given = ((name, environment.get(f"{PREFIX}{name.upper()}")) for name in names)
    file = read()
    return [name for name, value in given if value and value != file.get(name)]


def check_names(settings: Collection[str]) -> None:
    """Raise UserError if the configuration file contains an unknown setting."""
    known = (*settings, *CLIENT)
    for name in read():
        if name not in known:
            alike = get_close_matches(name, known, 1)
            remedy = (
                f"did you mean {alike[0]}?" if alike else "to list the settings, run: man vswitchctl.conf"
            )
            raise UserError(f"{path()}: there is no setting '{name}'", remedy)
