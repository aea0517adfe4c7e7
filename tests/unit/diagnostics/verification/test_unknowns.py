"""What a host reports about its bridges decides whether isolation can be proven."""

import pytest

from vswitchctl.diagnostics.verification.unknowns import find_unknowns
from vswitchctl.model.views.inventory import BridgeView
from vswitchctl.pipeline.cookies import MAGIC
from vswitchctl.pipeline.tables import BOND, CLASSIFY, PUNT
from vswitchctl.pipeline.trace_text import TraceStep, find_unknown_action, parse_trace

REPLY = {"host": "hv2", "name": "br", "kind": "bridge", "topology": "t", "status": "in-sync"}


def test_a_bridge_that_cannot_be_read_is_unknown() -> None:
    bridge = BridgeView.model_validate(REPLY | {"read_error": "it is silent"})
    assert [unknown.kind for unknown in find_unknowns(bridge)] == ["unread-bridge"]


def test_foreign_flows_are_unknown() -> None:
    bridge = BridgeView.model_validate(REPLY | {"foreign_flows": 2})
    (unknown,) = find_unknowns(bridge)
    assert unknown.reason == "bridge br of host hv2 has 2 flows that vswitchctl did not install"


@pytest.mark.parametrize(
    "action",
    [
        "NORMAL",
        "FLOOD",
        "ALL",
        "LOCAL",
        "group:1",
        "enqueue:2:1",
        "CONTROLLER:65535",
        "controller(userdata=01.02)",
        "output(port=2,max_len=100)",
        "write_actions(output:2)",
        "bundle(eth_src,0,hrw,ofport,members:1,2)",
        "dropbox",
    ],
)
def test_an_action_that_could_send_the_packet_anywhere_is_unknown(action: str) -> None:
    step = TraceStep("br", CLASSIFY.id, "", 1, MAGIC, ("pop_vlan", "output:3", action))
    assert find_unknown_action(step) == action


def test_only_our_own_flow_may_hand_a_frame_to_a_bond() -> None:
    step = TraceStep("br", BOND.id, "", 1, MAGIC, ("NORMAL",))
    assert not find_unknown_action(step)
    assert find_unknown_action(step._replace(cookie=0)) == "NORMAL"


def test_a_foreign_flow_in_a_table_for_reports_is_not_skipped() -> None:
    text = (
        'Flow: ip,in_port=1\n\nbridge("br")\n------------\n'
        f" 0. priority 1, cookie {MAGIC:#x}\n    resubmit(,{PUNT.id})\n"
        f"    {PUNT.id}. priority 9\n            NORMAL\n    drop\n"
    )
    assert [find_unknown_action(step) for step in parse_trace(text).steps] == ["", "NORMAL"]
