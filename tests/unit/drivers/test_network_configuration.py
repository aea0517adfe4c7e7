"""`doctor` reads the host's network configuration as netplan and the boot service do."""

import re

import pytest

from tests.support.paths import ROOT
from vswitchctl.drivers.network_configuration import CONFIGURATION, find_misnaming_file, is_configured

MATCH = 'match: {macaddress: "02:aa:00:00:00:10"}'


@pytest.mark.parametrize(
    ("ethernets", "is_wrong"),
    [
        (f"{{eth0-host: {{{MATCH}, set-name: eth0-host, dhcp4: true}}}}", True),
        (f"{{eth0-host: {{{MATCH}, set-name: eth0, dhcp4: true}}}}", True),
        (f"{{eth0: {{{MATCH}, set-name: eth0}}, eth0-host: {{dhcp4: true}}}}", False),
        ("{eth0-host: {match: {name: eth0-host}}, eth0: null}", False),
        ("[eth0-host]", False),
        ("{", False),
    ],
)
def test_netplan_must_not_take_the_port_for_the_nic(tmp_path, ethernets, is_wrong):
    file = tmp_path / "50-cloud-init.yaml"
    file.write_text(f"network:\n  version: 2\n  ethernets: {ethernets}\n")
    assert find_misnaming_file("eth0-host", [str(tmp_path)]) == (file if is_wrong else None)


def test_a_file_of_netplan_counts_unless_a_later_directory_hides_it(tmp_path):
    lib, run = tmp_path / "lib", tmp_path / "run"
    lib.mkdir()
    run.mkdir()
    (lib / "a.yaml").write_text(f"network: {{ethernets: {{eth0-host: {{{MATCH}}}}}}}")
    assert find_misnaming_file("eth0-host", [str(lib), str(run)]) == lib / "a.yaml"
    (run / "a.yaml").write_text("network: {}")
    assert find_misnaming_file("eth0-host", [str(lib), str(run)]) is None


def test_only_a_whole_name_outside_comments_counts(tmp_path):
    (tmp_path / "interfaces").write_text(" # eth0-host\nauto veth0-host eth0-hosts\nName=eth1-host\n")
    paths = [str(tmp_path), str(tmp_path / "missing")]
    assert is_configured("eth1-host", paths) and not is_configured("eth0-host", paths)


def test_the_boot_service_reads_the_same_paths():
    script = (ROOT / "vswitchctl/host-network").read_text()
    assert tuple(re.search(r"NETWORK_CONFIGURATION:=([^}]*)", script)[1].split()) == CONFIGURATION
