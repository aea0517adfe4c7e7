"""Check the permissions of the daemon's directories, sockets and databases.

A user with write access to these files controls the networks of this host.
"""

import stat
from collections.abc import Iterator
from functools import partial

from vswitchctl.model.concerns import concerning
from vswitchctl.model.faults import Fault
from vswitchctl.model.state.host_facts import FileFact, HostFacts
from vswitchctl.model.views.health import Health
from vswitchctl.shell_words import shell_word

NON_OWNER_WRITE_BITS = 0o022
NON_OWNER_READ_BITS = 0o044
"""The file mode bits that give write access and read access to 'group' and 'others'."""

_RECOMMENDED_MODES = {"directory": 0o700, "socket": 0o600, "database": 0o600}

_fault = partial(Fault, area="files")


def find_faults(facts: HostFacts) -> Iterator[Fault]:
    existing_files = [file for file in facts.files if file.mode is not None]
    results = [_check_permissions(file) for file in existing_files]
    problems = [fault for fault in results if fault is not None]
    yield from problems
    if not problems:
        yield _fault(
            check="permissions",
            severity=Health.OK,
            reason=f"{len(existing_files)} files and sockets are restricted to root",
        )


def _check_permissions(file: FileFact) -> Fault | None:
    mode = file.mode or 0
    if file.uid != 0:
        return _fault(
            check="permissions",
            severity=Health.DOWN,
            reason=f"{file.path} belongs to user {file.uid}",
            remedy=f"change the owner: chown root {shell_word(file.path)}",
        )
    # Warn if users other than root can read a database file.
    # A readable socket is harmless, because connecting to it requires write permission (unix(7)).
    # A readable directory is harmless, because the files in it have their own permissions.
    severity: Health
    if mode & NON_OWNER_WRITE_BITS:
        severity = Health.DOWN
        access = "write"
    elif file.kind == "database" and mode & NON_OWNER_READ_BITS:
        severity = Health.DEGRADED
        access = "read"
    else:
        return None
    return _fault(
        check="permissions",
        severity=severity,
        reason=f"users other than root can {access} the {file.kind} {file.path} (mode {mode:04o})",
        remedy=f"restrict the permissions: chmod {_RECOMMENDED_MODES[file.kind]:04o} {shell_word(file.path)}",
        concern=concerning(access, file.path, extent=bool(mode & stat.S_IROTH)),
    )
