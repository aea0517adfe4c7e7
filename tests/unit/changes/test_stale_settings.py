"""A plan names the VMs that keep a setting which no longer works."""

from typing import Any

import pytest

from tests.support.samples.changed_shop import SHOP, stored
from vswitchctl.changes.feature_hooks import HostChange
from vswitchctl.features.dhcp.plan import HOOKS
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.joined_nics import JoinedNic
from vswitchctl.topology.joined_nics import with_joined_nics

VM = JoinedNic("", "shop", "lan", "", "uuid", "vm1", "52:54:00:00:00:01", "", "10.1.0.50/24", 40000, 9, 1)
RESTART = "Restart the DHCP clients, because a renewal can take 60 minutes and may not suffice."
GATEWAY = "gateway: 10.1.0.1,", "gateway: 10.1.0.254,"
NO_DHCP = ", dhcp: true", ""


def site(*edits: tuple[str, str]) -> Stored:
    text = SHOP
    for old, new in edits:
        assert old in text, old
        text = text.replace(old, new)
    return with_joined_nics(stored(text), (VM,))


def dhcp(settings: str) -> tuple[str, str]:
    return "dhcp: true", f"dhcp: {{{settings}}}"


def messages(before: Stored, after: Stored) -> list[str]:
    loop: Any = None
    return [entry.message for entry in HOOKS.interruptions(HostChange(before, after, loop))]


def test_a_new_gateway_names_the_vms_the_duration_and_the_remedy() -> None:
    assert messages(site(), site(GATEWAY)) == [
        "cuts the routed IPv4 traffic of vm1 until each VM replaces the gateway 10.1.0.1 with 10.1.0.254. "
        + RESTART,
        f"cuts the DNS queries of vm1 until each VM replaces the server 10.1.0.1 with 10.1.0.254. {RESTART}",
        "may cut the routed traffic of machines in network 'lan' that have the gateway 10.1.0.1 in their own "
        "configuration, until you change it there",
    ]


def test_without_dhcp_the_gateway_must_be_changed_in_the_vm() -> None:
    (message,) = messages(site(NO_DHCP), site(NO_DHCP, GATEWAY))
    assert message.endswith("10.1.0.1 with 10.1.0.254. Change the setting in each VM.")


def test_a_vm_without_a_declared_address_may_use_any_gateway() -> None:
    nic = '{"52:54:00:00:00:02": {network: lan, port_security: false}}'
    node = "nodes:", f"nodes:\n  vm2: {{kind: vm, domain: vm2, tenant: shop, bridge: br0, interfaces: {nic}}}"
    assert messages(site(node), site(node, GATEWAY))[0] == (
        "cuts the routed IPv4 traffic of vm2 until each VM replaces the gateway 10.1.0.1 with 10.1.0.254. "
        "Change the setting in each VM."
    )


def test_a_new_address_of_the_service_cuts_dns() -> None:
    unrouted = (
        (SHOP[SHOP.index("routers:") :], ""),
        (" gateway: 10.1.0.1,", ""),
        (", gateway: 198.51.100.3", ""),
    )
    assert messages(site(*unrouted), site(*unrouted, dhcp("address: 10.1.0.2"))) == [
        f"cuts the DNS queries of vm1 until each VM replaces the server 10.1.0.254 with 10.1.0.2. {RESTART}"
    ]


def test_the_duration_is_that_of_the_old_lease() -> None:
    assert "can take 12 hours" in messages(site(dhcp("lease_time: 12h")), site(GATEWAY))[0]


@pytest.mark.parametrize(
    ("setting", "words"),
    [
        ("routes: {to: 10.9.0.0/16, via: 10.1.0.N}", "if the former next hop 10.1.0.8 stops"),
        ("options: {6: 10.1.0.N}", "if the former server 10.1.0.8 stops"),
    ],
)
def test_a_replaced_address_of_another_machine_is_no_certain_cut(setting: str, words: str) -> None:
    (message,) = messages(site(dhcp(setting.replace("N", "8"))), site(dhcp(setting.replace("N", "9"))))
    assert message.startswith("may cut") and words in message


@pytest.mark.parametrize(
    "edit",
    [
        ("[5432]", "[3306]"),
        ("libvirt: true", "libvirt: true, mtu: 9000"),
        ("libvirt: true", "libvirt: true, vlan: 77"),
        ("edge", "border"),
        dhcp("lease_time: 2m"),
        dhcp("routes: {to: 10.9.0.0/16, via: 10.1.0.8}"),
        dhcp("options: {6: 10.1.0.8}"),
    ],
)
def test_a_harmless_change_is_not_announced(edit: tuple[str, str]) -> None:
    assert messages(site(), site(edit)) == []
