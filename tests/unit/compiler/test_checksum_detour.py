"""Guests that leave their checksums to the host reach the userspace datapath by a veth pair."""

from dataclasses import replace

import pytest

from tests.support.samples.observed_nics import (
    KEY,
    LINK,
    MAC,
    TOPOLOGY,
    URI,
    domain,
    netlink,
    nic,
    ovs,
    where,
)
from vswitchctl.compiler.checksum_detour import needs_detour
from vswitchctl.compiler.wiring import compile_wiring
from vswitchctl.compiler.wiring_builder import Wiring
from vswitchctl.model.state.domains import ObservedDomains, Vif, VmFacts
from vswitchctl.model.state.resources import (
    Facts,
    NetlinkState,
    ObservedNetlink,
    Owner,
    TapSpec,
)

JOINED = Vif("vnet0", "u-1", "i-1", linux_bridge="vsweb-1 isolated", host_checksum=True, mtu=1500)


def wired(vif: Vif, *, system: bool = False) -> Wiring:
    return compile_wiring(TOPOLOGY, Facts(vms=VmFacts({KEY: vif}), system_datapath=system))


def as_made(wiring: Wiring) -> ObservedNetlink:
    """What the kernel shows once all of it is there."""
    made = wiring.netlink
    return ObservedNetlink(made, {}, {}, {}, taps={name: tap.master for name, tap in made.taps.items()})


def test_the_port_is_a_pair_whose_other_end_has_no_transmit_offload() -> None:
    wiring = wired(JOINED)
    assert wiring.netlink.linux_bridges == {}
    assert wiring.netlink.taps == {"vnet0": TapSpec(LINK, "vsweb-1 isolated")}
    (pair,) = wiring.netlink.veths.values()
    inner, port = sorted((pair.a, pair.b), key=lambda end: end.tx_checksum)
    assert (pair.owner, inner.tx_checksum, port.tx_checksum) == (LINK, False, True)
    ((key, found),) = wiring.ovs.ports.items()
    assert (key.name, found.owner) == (port.name, LINK)
    assert found.vif is not None and found.vif.attached_mac == MAC


@pytest.mark.parametrize(
    ("changes", "system"),
    [({}, True), ({"host_checksum": False}, False), ({"ovs_bridge": "x"}, False)],
)
def test_others_are_ports_themselves(changes: dict[str, object], system: bool) -> None:
    """On the kernel's datapath, with whole checksums, or if libvirt has made the device a port."""
    vif = Vif(**{name: getattr(JOINED, name) for name in JOINED.__slots__} | changes)
    wiring = wired(vif, system=system)
    assert wiring.netlink == NetlinkState(taps={"vnet0": TapSpec(LINK, "vsweb-1 isolated")})
    assert [key.name for key in wiring.ovs.ports] == ["vnet0"]


@pytest.mark.parametrize("mtu", [0, 9000])
def test_it_stays_while_libvirt_is_silent_and_after_a_restart_of_the_daemon(mtu: int) -> None:
    made = wired(replace(JOINED, mtu=mtu))
    there = as_made(made)
    ports = ovs(dict(made.ovs.ports))
    silent = where(ObservedDomains(silent={URI: "libvirt does not answer"}), there, ports)
    assert (silent.device, silent.master, silent.linux_bridge) == ("vnet0", "", "vsweb-1 isolated")
    assert wired(silent).netlink == made.netlink
    assert wired(silent).ovs == made.ovs


def test_it_is_the_same_when_libvirt_says_so_again() -> None:
    ethernet = nic(type="ethernet", host_checksum=True)
    assert needs_detour(where(ObservedDomains((domain(ethernet, active=False),)), netlink({})))
    first = where(ObservedDomains((domain(ethernet),)), netlink({"vnet0": ""}))
    made = wired(first)
    again = where(ObservedDomains((domain(ethernet),)), as_made(made), ovs(dict(made.ovs.ports)))
    assert again.ours
    assert wired(again).netlink == made.netlink


def test_a_nic_without_a_detour_has_a_warning_on_the_userspace_datapath() -> None:
    in_ovs = replace(JOINED, ovs_bridge="br-int")
    interface = Owner(LINK.topology, next(f"interfaces/{end}" for end in TOPOLOGY.endpoints()))
    assert "wrong checksums" in wired(in_ovs).remarks[interface].reason
    assert interface not in wired(in_ovs, system=True).remarks
