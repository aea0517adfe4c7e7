"""A packet costs the datapath only the work that its own path needs. See docs/design/datapaths.md."""

import re
from collections.abc import Collection
from functools import partial
from pathlib import Path

import pytest

from tests.support.daemon.appctl import appctl
from tests.support.daemon.stack import Stack
from tests.support.scenarios.packet_paths import CASES, Case, topology
from tests.support.switch.datapath_work import Datapath, Work, silence

pytestmark = pytest.mark.both_datapaths

EXPECTED = {
    "switch": (Work(0, 0), Work(0, 0)),
    "acl": (Work(2, 2), Work(6, 8)),
    "router": (Work(0, 0), Work(0, 0)),
    "router_acl": (Work(2, 2), Work(6, 8)),
    "source_nat": (Work(1, 1), Work(3, 3)),
    "source_nat_acl": (Work(2, 2), Work(6, 7)),
    "floating_ip": (Work(1, 1), Work(3, 3)),
    "port_forward": (Work(1, 1), Work(3, 3)),
    "stateless_acl": (Work(2, 2), Work(6, 6)),
}
"""The work for a packet in either direction, and for a handshake. Compare with OVN before you raise one."""


def applied(stack: Stack, file: Path, cases: Collection[Case]) -> Datapath:
    file.write_text(topology(cases))
    stack.apply(file)
    silence(name for case in cases for name in case.names)
    return Datapath(partial(appctl, stack))


def test_a_packet_is_recirculated_only_for_the_acls_and_the_nat_on_its_path(
    stack: Stack, tmp_path: Path
) -> None:
    datapath = applied(stack, tmp_path / "paths.yaml", CASES.values())

    counts = {name: datapath.count(*case.ends) for name, case in CASES.items()}

    assert {name: (count.request, count.handshake) for name, count in counts.items()} == EXPECTED
    assert {name: (count.reply, count.handshake) for name, count in counts.items()} == EXPECTED
    # A flow that matched the client's port would cause at least one upcall for each connection.
    assert {name: count.next_upcalls for name, count in counts.items() if count.next_upcalls >= 0.5} == {}


def test_without_acls_and_routers_one_datapath_flow_carries_all_tcp_to_a_mac_address(
    stack: Stack, tmp_path: Path
) -> None:
    datapath = applied(stack, tmp_path / "paths.yaml", [CASES["switch"]])

    datapath.count(*CASES["switch"].ends)

    flows = datapath.statistics().packets
    assert len(flows) == 2
    for match, actions in flows:
        assert re.search(r"\bipv4\(src=[\d.]+,proto=6,frag=no\)$", match), match
        assert "ct_" not in match
        assert re.fullmatch(r"[\w-]+", actions), "the only action is the output to a port"
