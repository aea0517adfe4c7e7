"""The steps that the Debian package runs when it is removed or purged. See docs/design/package.md.

Usage: python -m vswitchctl.cli.uninstall STEP...

If a step fails, the remaining steps still run, and the exit code is 1.
"""

import os
import sys
from collections.abc import Callable

from pydantic import ValidationError

from vswitchctl import config_file
from vswitchctl.cli.common.output import error_line, print_lines, warning_line
from vswitchctl.cluster.database.departure import Departure
from vswitchctl.daemon import launch
from vswitchctl.drivers.boot_records import BootRecords
from vswitchctl.drivers.host_ports import has_plugged_vms, moved_devices
from vswitchctl.drivers.processes.embedded import Embedded
from vswitchctl.errors import ApplyError, UserError, VswitchctlError
from vswitchctl.model.state.host_device import host_port
from vswitchctl.settings import Settings
lazy from vswitchctl.daemon import cleanup


def warn_about_cluster(settings: Settings) -> None:
    """Print a warning that says whether the database cluster keeps its majority without this host."""
    is_running_by_address = Departure(settings).other_members()
    if not is_running_by_address:
        return
    running = sum(is_running_by_address.values())
    total = len(is_running_by_address) + 1
    effect = (
        "keeps its majority"
        if 2 * running > total
        else "has no majority and accepts no changes, although the networks keep forwarding packets"
    )
    warning_line(
        f"this host is a member of the database cluster. With {running} of {total} members running, the "
        f"cluster {effect}. This host remains a member until the package is purged. "
        "To start the member again, install the package again."
    )


def warn_about_addresses(_: Settings) -> None:
    """Warn the user if any of the host's IP addresses work only while Open vSwitch is running."""
    for device in moved_devices():
        warning_line(
            f"this host's addresses were moved from {device} to {host_port(device)}, so they work "
            "only while Open vSwitch is running. Purging the package moves the addresses back. "
            "Do not stop or uninstall Open vSwitch before you purge the package."
        )


def warn_about_vms(_: Settings) -> None:
    if has_plugged_vms():
        warning_line(
            "without the daemon, a VM that is started from now on is not plugged, so it lacks the networks, "
            "ACLs and port forwards of its topology. Purging the package gives adopted VMs back to their "
            "Linux bridge."
        )


def stop_daemon(settings: Settings) -> None:
    if launch.stop_daemon(settings):
        print_lines(["Stopped the vswitchctl daemon."])


def stop_servers(settings: Settings) -> None:
    launch.down(settings, purge=False, report=lambda _: None)


def leave_cluster(settings: Settings) -> None:
    try:
        if Departure(settings).leave():
            print_lines(["This host has left the database cluster."])
    except VswitchctlError as error:
        # A warning is enough: Debian's postrm script later explains how to leave the cluster manually.
        warning_line(f"cannot leave the database cluster: {error.message}")


def delete_networks(settings: Settings) -> None:
    failures = cleanup.delete_networks(settings)
    if failures:
        raise ApplyError(f"cannot delete all devices: {'; '.join(failures)}")


def return_addresses(settings: Settings) -> None:
    """Move the host's IP addresses back to their NICs before Open vSwitch is uninstalled.

    The addresses would otherwise stop working. This function deletes the virtual networks, which also moves
    the addresses back.
    """
    devices = moved_devices()
    if devices:
        warning_line(
            "Open vSwitch is being removed too, so vswitchctl deletes its devices and moves this host's "
            f"addresses back to {', '.join(devices)}. The topologies remain in the database."
        )
        # Save the list of NICs that the host shares with Open vSwitch, and restore it after the cleanup.
        # At the next boot, the host's network configuration may still expect Open vSwitch ports.
        records = BootRecords(settings.state_dir, settings.run_dir).shared
        shared_nics = records.read()
        try:
            delete_networks(settings)
        finally:
            records.write(shared_nics)


def delete_state(settings: Settings) -> None:
    """Delete this host's databases if it is safe to do so.

    The databases are kept in two cases:
    - The host is still in the database cluster. The package's postrm script then deletes the files itself.
    - The host's IP addresses have not yet moved back from an Open vSwitch port to their NIC.
    """
    if not Departure(settings).is_member and not moved_devices():
        Embedded(settings).down(purge=True)


STEPS: dict[str, Callable[[Settings], None]] = {
    "warn-about-cluster": warn_about_cluster,
    "warn-about-addresses": warn_about_addresses,
    "warn-about-vms": warn_about_vms,
    "stop-daemon": stop_daemon,
    "stop-servers": stop_servers,
    "leave-cluster": leave_cluster,
    "delete-networks": delete_networks,
    "return-addresses": return_addresses,
    "delete-state": delete_state,
}


def _read_settings() -> Settings:
    """Read the host's settings. Ignore invalid settings, so that they cannot block the uninstall."""
    try:
        config_file.load(os.environ)
    except UserError as error:
        warning_line(f"using the default settings: {error.message}")
        os.environ[config_file.VARIABLE] = ""
    try:
        return Settings()
    except ValidationError as error:
        for problem in error.errors():
            name = str(problem["loc"][0])
            if os.environ.pop(config_file.PREFIX + name.upper(), None):
                warning_line(f"ignoring the invalid setting {name}: {problem['msg']}")
        return Settings()


def main(steps: list[str]) -> int:
    settings = _read_settings()
    exit_code = 0
    for step in steps:
        try:
            STEPS[step](settings)
        except (VswitchctlError, OSError) as error:
            error_line(str(error))
            exit_code = 1
    return exit_code


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
