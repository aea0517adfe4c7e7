"""Locate the systemd service, the database and the sockets of Open vSwitch on this host."""

from pathlib import Path
from typing import Final

from vswitchctl.settings import UNIX, Settings, answers

UNITS: Final = ("openvswitch-switch.service", "openvswitch.service")
"""The name of Open vSwitch's systemd unit on Debian and Ubuntu, and its name on Fedora and RHEL.

See rhel/usr_lib_systemd_system_openvswitch.service in the Open vSwitch sources.
"""

UNIT_DIRECTORIES: Final = ("/etc/systemd/system", "/usr/lib/systemd/system", "/lib/systemd/system")
"""Administrators and packages install units in these directories (systemd.unit(5), "Unit File Load Path")."""


SYSTEM_RUN_DIRECTORIES: Final = ("/run/openvswitch", "/var/run/openvswitch")
"""A distribution's Open vSwitch package creates its sockets in these directories."""


def start_remedy(remote: str) -> str:
    return f"start Open vSwitch: {start_command(remote)}"


def start_command(remote: str) -> str:
    """Return the command that starts Open vSwitch.

    The right command depends on `remote`, the address of the database socket.
    """
    units = [unit for unit in UNITS if any(Path(directory, unit).exists() for directory in UNIT_DIRECTORIES)]
    service = f"sudo systemctl start {units[0].removesuffix('.service')}" if units else ""
    if str(Path(remote.removeprefix(UNIX)).parent) in SYSTEM_RUN_DIRECTORIES:
        return service or "sudo /usr/share/openvswitch/scripts/ovs-ctl start"
    if service:
        return f"sudo vswitchctl up, or start the system's Open vSwitch service: {service}"
    return "sudo vswitchctl up"


class OvsLocator:
    """Finds the sockets of Open vSwitch on this host.

    The paths are cached only once ovsdb-server responds, because Open vSwitch may start after the daemon.
    """

    def __init__(self, settings: Settings) -> None:
        self._settings = settings
        self._found = "ovs_remote" in settings.model_fields_set
        self.host = settings.host
        """The name of this host in `settings`. It stays the same when the paths are looked up again."""

    @property
    def settings(self) -> Settings:
        if not self._found:
            self._settings = self._settings.renewed()
            self._found = answers(Path(self._settings.ovs_remote.removeprefix(UNIX)))
        settings = self._settings
        if settings.host != self.host:
            self._settings = settings = settings.model_copy(update={"host": self.host})
        return settings

    def remote(self) -> str:
        return self.settings.ovs_remote

    def rundir(self) -> Path:
        return self.settings.ovs_rundir
