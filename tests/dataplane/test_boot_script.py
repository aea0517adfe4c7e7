"""The boot script keeps NetworkManager away from a shared NIC, wherever the host port's profile is."""

from pathlib import Path

import pytest

from tests.support.commands import run
from tests.support.paths import ROOT

BOOT = """
mount -t tmpfs tmpfs /run
mount -t sysfs sysfs /sys
ip link add eth0 type veth peer name switch
mkdir -p /run/netplan /run/NetworkManager/system-connections /run/NetworkManager/conf.d
echo 'network: {ethernets: {eth0-host: {dhcp4: true}}}' >/run/netplan/host.yaml
echo "interface-name=$2" >/run/NetworkManager/system-connections/netplan-host.nmconnection
VSWITCHCTL_STATE_DIR=$3 "$1"
ip link show eth0-host
ls /run/NetworkManager/conf.d
"""


@pytest.mark.parametrize("device", ["eth0-host", "eth1"])
def test_a_profile_from_netplan_counts_if_it_names_the_host_port(tmp_path: Path, device: str) -> None:
    (tmp_path / "shared-nics").mkdir()
    (tmp_path / "shared-nics/eth0").write_text("lan/nodes/wan 1500\n")
    script = str(ROOT / "vswitchctl/host-network")
    output = run("unshare", "--mount", "--net", "sh", "-ec", BOOT, "sh", script, device, str(tmp_path))
    assert ("vswitchctl-eth0.conf" in output) == (device == "eth0-host")
