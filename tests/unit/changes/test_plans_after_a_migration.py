"""A plan knows the host of a VM whose migration is not sealed yet."""

import pytest

from tests.support.samples.changed_shop import stored
from tests.support.samples.named_vms import member
from vswitchctl.changes.proposal import with_joined_nics_and_moves
from vswitchctl.changes.rewiring import Rewiring
from vswitchctl.changes.vm_protection import disconnected_vm_warnings
from vswitchctl.model.state.migrated_vms import Move
from vswitchctl.topology.joined_nics import with_joined_nics
from vswitchctl.topology.queries.current_hosts import apply_migrations

SITE = """\
name: site
hosts: [HOSTS]
networks:
  web: {subnets: 10.1.0.0/24, range: 10.1.0.2-10.1.0.254, libvirt: true}
nodes:
  rack: {kind: lan, interface: eno1, trunk: {web: 101}, hosts: all}
"""
DECLARED_VM = (
    "  db1: {kind: vm, domain: db1, bridge: br-hv1, interfaces: {'52:54:00:00:00:07': {network: web}}}\n"
)
MOVE = Move("hv1", "site", "db1", 1, "hv2", "br-hv1")


def plan_messages(text: str, nics: tuple, remaining_hosts: str) -> tuple[list[str], list[str]]:
    declared = stored(text.replace("HOSTS", "hv1, hv2, hv3"))
    before = apply_migrations(with_joined_nics(declared, nics), [MOVE])
    after = with_joined_nics_and_moves(stored(text.replace("HOSTS", remaining_hosts)), before)
    warnings = disconnected_vm_warnings(before, after.topology, after.refused_nics)
    interruptions = Rewiring(before, after).interruptions()
    return [entry.message for entry in interruptions], [warning.code for warning in warnings]


@pytest.mark.parametrize(
    ("remaining_hosts", "interruptions", "warnings"),
    [
        ("hv2, hv3", [], []),
        ("hv1, hv2", [], []),
        ("hv1, hv3", ["unplugs db1 from network 'web'"], ["vm-disconnected"]),
    ],
)
def test_a_joined_vm_is_unplugged_only_with_its_present_host(remaining_hosts, interruptions, warnings):
    assert plan_messages(SITE, (member(1, "db1"),), remaining_hosts) == (interruptions, warnings)


def test_a_declared_vm_does_not_return_from_a_removed_host():
    interruptions, _ = plan_messages(SITE + DECLARED_VM, (), "hv1, hv3")
    assert interruptions == ["unplugs db1 from network 'web'"]
