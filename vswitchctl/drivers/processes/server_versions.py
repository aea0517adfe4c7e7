"""Keep the cluster members compatible while they run different versions of ovsdb-server.

When a server of version 3.2 or later converts the schema, it writes a Raft entry without the data. Versions
3.1.0 and 3.1.1 abort on such an entry, at once and at every later start. See "Upgrading from version 3.1 and
earlier to 3.2 and later" in ovsdb(7), and parse_txn in ovsdb/ovsdb-server.c.
"""

import re
from typing import Final

from vswitchctl.drivers.processes.database_file import find_program
from vswitchctl.drivers.processes.program_files import program_output
from vswitchctl.model.document.releases import parse_version

CONVERT_WITH_DATA: Final = "--disable-file-no-data-conversion"


def compatibility_options() -> tuple[str, ...]:
    """Return the options that make the installed ovsdb-server write a log that every version can read."""
    # The output of --help omits the option, but the server fails if it gets an unknown one.
    is_known = program_output(find_program("ovsdb-server"), CONVERT_WITH_DATA, "--version") is not None
    return (CONVERT_WITH_DATA,) if is_known else ()


def aborts_on_conversion_without_data() -> bool:
    """Check whether the installed ovsdb-server is one of the versions that abort."""
    version = installed_version()
    return version is not None and version < (3, 1, 2)


def installed_version() -> tuple[int, ...] | None:
    """Return the version of the installed ovsdb-server, or None if the program does not print one."""
    version = re.search(r"\d+\.\d+\.\d+", program_output(find_program("ovsdb-server"), "--version") or "")
    return None if version is None else parse_version(version[0])
