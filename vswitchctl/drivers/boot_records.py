"""Save how the host uses its uplink NICs, so that the information survives a reboot.

- `STATE_DIR/shared-nics/NIC` describes a NIC that the host shares with Open vSwitch. The boot script
  `vswitchctl/host-network` reads the uplink name, MTU and MAC address from this file.
- `STATE_DIR/used-nics/NIC` lists the host's own settings on the NIC.
- `RUN_DIR/released-NIC` is created by the boot script if the host must use the NIC directly, without the
  bridge.

Open vSwitch keeps its ports across a boot, but loses its flows, which could cut off a host that shares a NIC.
On the kernel datapath, `eth0` would pass all frames to a bridge that drops them, and the host's port
`eth0-host` would not exist. The userspace datapath is not affected, because it only copies frames, and
neither is a tunnel underlay, whose addresses stay on their device.

The boot service
----------------
To keep the host reachable without the daemon, a service runs the shell script `vswitchctl/host-network` at
boot, after each start of `ovs-vswitchd` and before each start of the daemon. Both files are installed in
`/etc`, so that they survive `apt remove`.

The script takes `eth0` out of the bridge if `eth0-host` is missing, or if the bridge has no flows for 10
seconds. If that port exists or the network configuration names it, the script provides it and connects it to
`eth0` with two tc filters.

The daemon later adopts `eth0-host`, so a DHCP client keeps its device, and Open vSwitch deletes the filters
when the ports are added again. With the filters, the script enables `allmulticast` on `eth0`, and loose
reverse path filtering if that was off. Both stay until the next boot.

The script also deletes the ports of VMs from before the boot, because another VM may get the same TAP name.
The setting `other_config:transient` could not replace it, because that only deletes a port and does not
create `eth0-host`.

NetworkManager ignores most veth devices. If one of its profiles names the host's port, the script therefore
writes `/run/NetworkManager/conf.d/vswitchctl-NIC.conf` before NetworkManager starts, which makes the port
managed, and the NIC and the port's peer unmanaged. A static rule could not tell them apart, because the port
of a NIC with a long name has the same kind of name as its peer.
"""

import logging
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from vswitchctl import durable
from vswitchctl.drivers.full_disk import RetriedWrite
from vswitchctl.pki.private_file import write_private

LOG = logging.getLogger(__name__)

BOOT_UNIT: Final = "vswitchctl-host-network.service"


class NicRecords:
    """A directory with one text file for each NIC. The directory is deleted when it becomes empty."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self._retried = RetriedWrite(directory, "the next boot will not know how the host uses its NICs")

    def read(self) -> dict[str, str]:
        """Read all files in the directory, and return {NIC name: file contents}."""
        try:
            return {file.name: file.read_text("utf-8", "replace") for file in self.directory.glob("[!.]*")}
        except OSError as error:
            LOG.warning("cannot read the records of NICs in %s: %s", self.directory, error.strerror)
            return {}

    def write(self, texts: Mapping[str, str]) -> None:
        """Write each NIC's file if its text has changed, and delete the files of unlisted NICs."""
        self._retried(lambda: self._replace(texts))

    def _replace(self, texts: Mapping[str, str]) -> None:
        old_texts = self.read()
        for nic in old_texts.keys() - texts.keys():
            durable.delete(self.directory / nic)
        for nic, text in texts.items() - old_texts.items():
            write_private(self.directory / nic, text.encode())
        if old_texts and not texts:
            self.directory.rmdir()


class BootRecords:
    """Files that record which uplink NICs carry the host's own traffic. They survive a reboot."""

    def __init__(self, state_dir: Path, run_dir: Path) -> None:
        self.shared = NicRecords(state_dir / "shared-nics")
        self.used = NicRecords(state_dir / "used-nics")
        self._run_dir = run_dir

    def take_released(self) -> set[str]:
        """Return the NICs that the boot script has given back to the host's own networking.

        The script reports each NIC by creating a file such as `released-eth0`. This method deletes those
        files.
        """
        markers = list(self._run_dir.glob("released-*"))
        for marker in markers:
            marker.unlink(missing_ok=True)
        return {marker.name.removeprefix("released-") for marker in markers}


def lacks_boot_service() -> bool:
    """Return whether this host uses systemd but has not enabled vswitchctl-host-network.service."""
    link = Path("/etc/systemd/system/multi-user.target.wants", BOOT_UNIT)
    return Path("/run/systemd/system").is_dir() and not link.is_file()
