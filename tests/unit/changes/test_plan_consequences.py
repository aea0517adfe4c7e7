"""A plan says which traffic is gained and lost, and which interfaces get other addresses."""

from dataclasses import replace
from itertools import pairwise

from tests.support.paths import ROOT
from tests.support.samples.changed_shop import SHOP, edited, stored
from vswitchctl.changes.declared.addresses import renumbered_joined_nics
from vswitchctl.changes.declared.view import declared_plan
from vswitchctl.changes.traffic.default_deny import default_deny_warnings
from vswitchctl.changes.vm_protection import disconnected_vm_warnings
from vswitchctl.cli.plan_text import address_lines, traffic_lines
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.joined_nics import JoinedNic
from vswitchctl.topology.joined_nics import with_joined_nics

LATER = ", also for VMs that join later"
MEMBER = JoinedNic("", "shop", "lan", "", "uuid", "vm1", "52:54:00:00:00:01", "", "10.1.0.50/24", 40000, 9, 1)


def traffic(new: Stored, old: Stored | None = None) -> list[str]:
    lines = traffic_lines(declared_plan(old or stored(SHOP), new), verbose=True)
    return [" ".join("".join(text for text, _ in line).split()) for line in lines][1:]


def addresses(old: Stored, new: Stored) -> list[str]:
    lines = address_lines(declared_plan(old, new).addresses, verbose=True)
    return ["".join(text for text, _ in line) for line in lines]


def with_vm(*edits: tuple[str, str]) -> tuple[Stored, Stored]:
    """Return the topology with a VM that joined by name, before and after the edits."""
    old = with_joined_nics(stored(SHOP), (MEMBER,))
    new = edited(*edits)
    return old, with_joined_nics(new, renumbered_joined_nics(old, new.topology))


def test_a_changed_port_loses_the_old_port_and_gains_the_new_port() -> None:
    assert traffic(edited(("[5432]", "[3306]"))) == [
        "lost tcp 15432: outside → db1:eth0, NAT address 198.51.100.10, inside port 5432",
        f"lost tcp 5432: web1:eth0 → db1:eth0{LATER}",
        f"gained tcp 3306: web1:eth0 → db1:eth0{LATER}",
    ]


def test_a_removed_acl_gains_also_the_protocols_that_no_rule_names() -> None:
    assert traffic(edited((", acls: postgres", ""))) == [
        f"gained all traffic except tcp 5432: web1:eth0 → db1:eth0{LATER}"
    ]


def test_the_ports_of_a_floating_ip_are_named() -> None:
    assert traffic(edited(("[80, 443]", "[80, 8000-8100]"))) == [
        "gained tcp 8000-8100: outside → web1:eth0, NAT address 198.51.100.11",
        "lost tcp 443: outside → web1:eth0, NAT address 198.51.100.11",
        f"lost tcp 443: db1:eth0 → web1:eth0{LATER}",
        f"gained tcp 8000-8100: db1:eth0 → web1:eth0{LATER}",
    ]


def test_a_new_nat_address_replaces_the_old_address() -> None:
    lines = traffic(edited(("nat: 198.51.100.10", "nat: 198.51.100.20")))
    assert f"lost all traffic: db1:eth0 → outside, NAT address 198.51.100.10{LATER}" in lines
    assert f"gained all traffic: db1:eth0 → outside, NAT address 198.51.100.20{LATER}" in lines


def test_the_ip_version_is_named_if_only_one_version_changes() -> None:
    dual_stack = (
        ("[10.1.0.0/24]", '[10.1.0.0/24, "fd00::/64"]'),
        ("10.1.0.11/24", '[10.1.0.11/24, "fd00::11/64"]'),
        ("10.1.0.12/24", '[10.1.0.12/24, "fd00::12/64"]'),
    )
    new = edited(*dual_stack, ("ports: [5432]", "ports: [5432], from: 0.0.0.0/0"))
    assert traffic(new, edited(*dual_stack)) == [f"lost tcp 5432 (IPv6): web1:eth0 → db1:eth0{LATER}"]


def test_a_joined_vm_gets_an_address_of_the_new_subnet_and_keeps_its_peers() -> None:
    old, new = with_vm(("10.1.0.", "10.7.0."))
    (member,) = new.joined_nics
    assert member.ip.startswith("10.7.0.")
    assert addresses(old, new)[1:] == [
        (
            "address of db1:eth0: 10.1.0.12/24 -> 10.7.0.12/24. "
            "The addresses of the namespace change immediately, and connections that use the old address "
            "are lost. "
            "A DHCP client in the namespace keeps its old lease for at most 60 minutes."
        ),
        f"address of vm1: 10.1.0.50/24 -> {member.ip}. Unless it already uses the new address, a running VM "
        "will lose connectivity on this interface until it renews its DHCP lease, which it does within 60 "
        "minutes.",
    ]
    *lines, last = traffic(new, old)
    assert last.endswith("these changes were not fully compared: gateway of network lan")
    for line in lines:  # The two subnets change sides, and all traffic inside stays the same.
        assert ("outside (10.1.0.0/24)" if line.startswith("gained") else "outside (10.7.0.0/24)") in line


def test_a_joined_vm_whose_address_the_file_takes_gets_another_address() -> None:
    old, new = with_vm(("10.1.0.12/24", "10.1.0.50/24"))
    assert addresses(old, new)[-1].startswith("address of vm1: 10.1.0.50/24 -> 10.1.0.")
    assert list(disconnected_vm_warnings(old, new.topology, new.refused_nics)) == []


def test_a_vm_without_dhcp_must_be_configured() -> None:
    old, new = with_vm(("10.1.0.", "10.7.0."), (", dhcp: true", ""))
    assert addresses(old, new)[-1].endswith("until you configure the new address in the VM.")


def test_a_joined_vm_that_finds_no_free_address_loses_its_network() -> None:
    old, new = with_vm(("10.1.0.", "10.7.0."), ("libvirt: true", "libvirt: true, range: 10.7.0.11-10.7.0.12"))
    (warning,) = map(str, disconnected_vm_warnings(old, new.topology, new.refused_nics))
    assert warning.startswith("nodes/vm1: ") and "will be disconnected from a network" in warning


def test_a_change_of_policy_does_not_examine_the_members() -> None:
    old = replace(stored(SHOP), joined_nics=(MEMBER,))
    assert renumbered_joined_nics(old, edited(("[5432]", "[3306]")).topology) is old.joined_nics


def test_every_example_can_replace_the_next_example() -> None:
    files = sorted((ROOT / "topologies").glob("*.yaml"))
    examples = [stored(file.read_text(), file.name) for file in files]
    for old, new in pairwise([None, *examples, None]):
        plan = declared_plan(old, new)
        assert plan.changes and plan.traffic is not None


def test_an_interface_that_is_renamed_without_its_acl_loses_its_default_deny() -> None:
    renamed = ("db1", "db2")
    assert list(default_deny_warnings(stored(SHOP).declared, edited(renamed).declared)) == []
    opened = edited(renamed, (", acls: postgres", ""))
    (warning,) = map(str, default_deny_warnings(stored(SHOP).declared, opened.declared))
    assert warning.startswith("no inbound rule remains for db2:eth0")
