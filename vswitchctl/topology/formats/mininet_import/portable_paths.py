"""Replace the importer's directories in a generated shell script, so that it works for another user."""

import os
import re
from pathlib import Path
from typing import Final

VARIABLES: Final = """\
_here=$(cd "$(dirname "$0")" && pwd) || exit
_home=$HOME
if [[ ${SUDO_UID:-} ]]; then _home=$(getent passwd "$SUDO_UID" | cut -d: -f6); fi
"""

_QUOTED_OR_PLAIN: Final = re.compile(r"""'[^']*'|"'"|[^'"]+""")
"""These are the parts of a line whose words `shlex.quote` has written."""


def make_portable(line: str, script: Path) -> str:
    """Write the script's directory and the user's home as the variables that `VARIABLES` sets."""
    directories = {"_here": script.resolve().parent, "_home": Path(os.path.expanduser("~"))}  # noqa: PTH111

    def replace(part: re.Match[str]) -> str:
        text = part[0]
        quote = "'" if text.startswith("'") else ""
        for variable, directory in directories.items():
            if directory not in (Path("/"), Path("/tmp")):  # noqa: S108 - These mean the same to everyone.
                whole_name = rf"(?<![\w./-]){re.escape(str(directory))}(?![\w.-])"
                text = re.sub(whole_name, f'{quote}"${variable}"{quote}', text)
        return text

    return _QUOTED_OR_PLAIN.sub(replace, line)
