"""The files that integrate vswitchctl with a host, such as the systemd units and the libvirt hooks.

scripts/package and `vswitchctl service install` both install this list. See docs/design/package.md.
"""

from dataclasses import dataclass
from pathlib import Path
from typing import Final

from vswitchctl import config_file, durable
from vswitchctl.drivers.libvirt.hooks import HOOKS

SOURCE_DIRECTORY: Final = Path(__file__).parents[1]

DEFAULTS: Final = "/usr/share/vswitchctl/defaults"
"""The script update-etc copies the files in this directory to /etc, unless they were edited there."""

UPDATE_ETC: Final = "/usr/lib/vswitchctl/update-etc"

FIREWALLD: Final = "/etc/firewalld"


@dataclass(frozen=True, slots=True)
class SystemFile:
    """A file of the Python package, and its absolute path on a host."""

    source: str
    path: str
    mode: int = 0o644

    @property
    def is_editable(self) -> bool:
        return self.path.startswith("/etc/")

    @property
    def shipped_path(self) -> str:
        """Return the path of the copy that each installation replaces."""
        return DEFAULTS + self.path if self.is_editable else self.path


# pyproject.toml must list each source as package data.
SYSTEM_FILES: Final = (
    SystemFile("vswitchctl.service", "/usr/lib/systemd/system/vswitchctl.service"),
    SystemFile("etc/vswitchctl-backup.service", "/usr/lib/systemd/system/vswitchctl-backup.service"),
    SystemFile("etc/vswitchctl-backup.timer", "/usr/lib/systemd/system/vswitchctl-backup.timer"),
    SystemFile("etc/update-etc", UPDATE_ETC, 0o755),
    SystemFile("etc/udev.rules", "/usr/lib/udev/rules.d/86-vswitchctl.rules"),
    SystemFile("etc/vswitchctl.conf", config_file.FILE),
    SystemFile("etc/logrotate", "/etc/logrotate.d/vswitchctl"),
    # These files are in /etc, because the networks and a shared NIC still need them after `apt remove`.
    SystemFile("host-network", "/etc/vswitchctl/host-network", 0o755),
    SystemFile("vswitchctl-host-network.service", "/etc/systemd/system/vswitchctl-host-network.service"),
    *(SystemFile("etc/libvirt-hook", hook, 0o755) for hook in HOOKS),
    SystemFile("firewall/ufw-profile", "/etc/ufw/applications.d/vswitchctl"),
    *(
        SystemFile(f"firewall/{name}.xml", f"{FIREWALLD}/services/{name}.xml")
        for name in ("vswitchctl", "vswitchctl-api")
    ),
)


def is_needed_by_firewalld(file: Path) -> bool:
    """Check whether a file is a service that a zone or a policy of firewalld names.

    firewalld refuses its whole configuration if such a service is missing, so the file must stay after an
    uninstallation. scripts/packaging/debian/postrm has the same test.
    """
    if file.parent != Path(FIREWALLD, "services"):
        return False
    reference = f'service name="{file.stem}"'.encode()
    for kind in ("zones", "policies"):
        if any(reference in rules.read_bytes() for rules in Path(FIREWALLD, kind).glob("*.xml")):
            return True
    return False


def ship_files(root: Path) -> None:
    """Copy the files to their shipped paths below a root directory. The caller sets the umask to 022."""
    for file in SYSTEM_FILES:
        target = root / file.shipped_path.lstrip("/")
        final_path = root / file.path.lstrip("/")  # This differs from `target` for a file in /etc.
        durable.make_directory(target.parent, 0o755)
        durable.make_directory(final_path.parent, 0o755)
        durable.write(target, (SOURCE_DIRECTORY / file.source).read_bytes(), file.mode)
