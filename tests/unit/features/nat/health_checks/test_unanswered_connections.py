"""Select the conntrack entries that keep a client on a failed target."""

import pytest

from tests.support.scenarios.health_checks import TOPOLOGY
from vswitchctl.features.nat.health_checks.targets import find_checked_targets
from vswitchctl.features.nat.health_checks.unanswered_connections import (
    find_avoided_targets,
    find_unanswered_connections,
)
from vswitchctl.topology.load import load_text

BALANCED = load_text(TOPOLOGY).require()
WAITING = (
    "tcp,orig=(src=198.51.100.1,dst=198.51.100.10,sport=700,dport=80),"
    "reply=(src=10.1.0.11,dst=198.51.100.1,sport=80,dport=700),zone=1,"
    "protoinfo=(state_orig=SYN_SENT,state_reply=CLOSED)"
)


def is_ended(line: str, *failed_targets: str) -> bool:
    failed = frozenset(
        checked.probe_key("br-edge")
        for checked in find_checked_targets(BALANCED)
        if checked.text in failed_targets
    )
    avoided = find_avoided_targets(BALANCED, "edge", "br-edge", failed)
    return bool(list(find_unanswered_connections(BALANCED, avoided, [line])))


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ("", "", True),
        ("CLOSED", "SYN_SENT", True),
        ("orig=SYN_SENT,state_reply=CLOSED", "orig=ESTABLISHED,state_reply=SYN_SENT", False),
        ("10.1.0.11", "10.1.0.12", False),
        ("198.51.100.10", "198.51.100.11", False),
        ("dport=80", "dport=81", False),
    ],
    ids=["userspace", "kernel", "answered", "other target", "floating IP", "other port forward"],
)
def test_only_entries_that_wait_for_a_failed_target_end(old: str, new: str, expected: bool) -> None:
    assert is_ended(WAITING.replace(old, new), "web1") == expected


def test_a_target_with_its_own_port_is_found() -> None:
    assert is_ended(WAITING.replace("dport=80", "dport=81"), "web1:80")


def test_no_entry_ends_if_all_targets_have_failed() -> None:
    assert not is_ended(WAITING, "web1", "web2", "web3")
