"""The FTP and TFTP helpers follow the setting, the release of Open vSwitch and the kernel's modules."""

import re
from pathlib import Path

import pytest

from tests.support.samples.nat_pool import POOL
from tests.support.samples.pipeline_document import lines_of
from tests.support.simulation.compiled import allocated, compiled_with_ports
from vswitchctl.drivers.conntrack.helper_modules import missing_helper_modules
from vswitchctl.model.helper_policy import HelperPolicy, datapaths_without_helpers
from vswitchctl.model.state.resources import Facts
from vswitchctl.topology.load import load_text


@pytest.mark.parametrize(("kernel", "helpers"), [(True, {"tftp"}), (False, {"ftp", "tftp"})])
def test_no_flow_names_a_helper_that_the_datapath_lacks(kernel: bool, helpers: set[str]) -> None:
    facts = Facts(system_datapath=kernel, missing_modules=frozenset({"nf_nat_ftp"}))
    desired = compiled_with_ports(allocated(load_text(POOL).require()), facts)
    flows = "\n".join(line for _, line in lines_of(desired.flows["br"].items()))
    assert set(re.findall(r"alg=(\w+)", flows)) == helpers
    assert ("tcp_dst=21" in flows) == ("ftp" in helpers)


EVERY_USE = """
name: uses
networks:
  web: {subnets: [10.1.0.0/24, "fd00:1::/64"], gateway: [10.1.0.1, "fd00:1::1"], dhcp: true}
  wan: {subnets: 198.51.100.0/24, gateway: 198.51.100.2}
routers:
  edge: {networks: [web], outside: wan, nat: 198.51.100.10, routes: {to: default, via: 198.51.100.1},
         floating: {198.51.100.11: a}, forwards: [{port: 21, to: [a, b]}, {port: 69, protocol: udp, to: b}]}
acls:
  out: [{direction: out, action: allow, to: {dns: example.org}}]
nodes:
  br: {kind: bridge}
  up: {kind: uplink, bridge: br, interface: eth9, network: wan}
  a: {kind: namespace, bridge: br, interfaces: {eth0: {network: web, ip: 10.1.0.11/24, acls: out}}}
  b: {kind: namespace, bridge: br, interfaces: {eth0: {network: web, ip: 10.1.0.12/24}}}
"""


@pytest.mark.parametrize(
    ("policy", "kernel", "version", "is_on"),
    [
        ("auto", False, "3.1.0", False),
        ("auto", True, "3.1.0", True),
        ("auto", False, "3.7.1", True),
        ("on", False, "3.1.0", True),
        ("off", False, "4.0.0", False),
        ("off", True, "4.0.0", False),
    ],
)
def test_one_setting_governs_nat_and_acls(
    policy: HelperPolicy, kernel: bool, version: str, is_on: bool
) -> None:
    facts = Facts(system_datapath=kernel, without_helpers=datapaths_without_helpers(policy, version))
    desired = compiled_with_ports(allocated(load_text(EVERY_USE).require()), facts)
    flows = "\n".join(line for _, line in lines_of(desired.flows["br"].items()))
    assert set(re.findall(r"alg=(\w+)", flows)) == ({"ftp", "tftp"} if is_on else set())


def test_each_series_of_open_vswitch_has_its_own_first_fix() -> None:
    for version in ("", "2.17.12", "3.2.9", "3.3.8", "3.4.5", "3.5", "3.5.3", "3.6.2", "3.7.0"):
        assert datapaths_without_helpers("auto", version) == {"netdev"}, version
    for version in ("3.3.9", "3.3.10", "3.4.6", "3.5.4", "3.6.3-1", "3.7.1", "3.7.90", "4.0.0"):
        assert not datapaths_without_helpers("auto", version), version


@pytest.mark.parametrize(
    ("script", "locked", "is_missing"),
    [
        ("echo insmod $3.ko", 0, False),
        ("echo insmod $3.ko", 1, True),
        ("echo builtin $3", 1, False),
        ("echo insmod nf_nat.ko; echo install /bin/false", 0, True),
        ("exit 0", 0, True),
        ("exit 1", 0, True),
    ],
    ids=["installed", "loading disabled", "built in", "replaced", "blacklisted", "not installed"],
)
def test_the_module_loader_decides(tmp_path: Path, script: str, locked: int, is_missing: bool) -> None:
    sysctls, loader = tmp_path / "proc/sys/kernel", tmp_path / "modprobe"
    sysctls.mkdir(parents=True)
    (tmp_path / "sys/module/nf_nat_tftp").mkdir(parents=True)
    (sysctls / "modules_disabled").write_text(f"{locked}\n")
    (sysctls / "modprobe").write_text(f"{loader}\n")
    loader.write_text(f"#!/bin/sh\n{script}\n")
    loader.chmod(0o700)
    missing = missing_helper_modules(tmp_path)
    assert ("nf_nat_ftp" in missing, "nf_nat_tftp" in missing) == (is_missing, False)
