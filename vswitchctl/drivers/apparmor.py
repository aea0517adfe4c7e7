"""Find out whether AppArmor confines a program that vswitchctl runs."""

from pathlib import Path
from typing import Final

PROFILES: Final = Path("/sys/kernel/security/apparmor/profiles")
"""Each line has the form 'NAME (MODE)': seq_show_profile in security/apparmor/apparmorfs.c."""


def is_enforced(program: str) -> bool:
    """Check whether a profile for the program is enforced. It has the program's name or its path."""
    try:
        lines = PROFILES.read_text(errors="replace").splitlines()
    except OSError:  # The host does not use AppArmor.
        return False
    return any(line.rpartition("/")[2] == f"{program} (enforce)" for line in lines)


def allow_remedy(program: str, directory: Path) -> str:
    """Return the commands that let a program in /usr/sbin use a directory, and that outlast an update."""
    profile = f"usr.sbin.{program}"
    return (
        f"run: echo '{directory}/** rw,' >>/etc/apparmor.d/local/{profile} && "
        f"apparmor_parser -r /etc/apparmor.d/{profile}"
    )
