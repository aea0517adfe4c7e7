"""The limit on trace commands ends a loop, but not a large flood."""

from unittest.mock import Mock

import pytest

from tests.support.samples.separate_acls import lan
from vswitchctl.diagnostics.flows.names import HostNames
from vswitchctl.diagnostics.tracing.decision import ANY_RECEIVER
from vswitchctl.diagnostics.tracing.legs import Sending
from vswitchctl.diagnostics.tracing.packet import Packet
from vswitchctl.diagnostics.tracing.path import Walker
from vswitchctl.diagnostics.verification.batches import Batches
from vswitchctl.diagnostics.verification.expectations import Expectations
from vswitchctl.diagnostics.verification.path_choice import PathChoice
from vswitchctl.diagnostics.verification.proof import _Proof
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.resources import PortKey
from vswitchctl.pipeline.trace_text import Fork, Traced


@pytest.fixture(autouse=True)
def forking_switch(monkeypatch: pytest.MonkeyPatch) -> None:
    """Read the output of a trace command as the number of branches that enter conntrack."""

    def parse(text: str) -> Traced:
        return Traced("", "", (), (), (Fork("br", 1, "ip", 0),) * int(text), frozenset(), None, "")

    monkeypatch.setattr("vswitchctl.diagnostics.tracing.path.parse_trace", parse)


def test_a_flood_to_thousands_of_ports_is_traced_whole() -> None:
    names = HostNames({}, {}, dict.fromkeys(PortKey("br", f"p{number}") for number in range(3000)), {})
    outputs = iter(["3000", *["0"] * 3000])
    walk = Walker(lambda *_: next(outputs), names, Packet({}), {}).from_port("br", 1)
    assert not list(outputs)
    assert not walk.is_cut_off


def test_a_loop_does_not_prove_isolation() -> None:
    matrix = Expectations(lan())
    proof = _Proof(Mock(), Mock(names=HostNames({}, {}, {}, {})), Stored(lan(), 1, {}), matrix, 1)
    sent = Sending(Mock(end="a:i", bridge="br", port=1), Packet({}), "", ANY_RECEIVER)
    trace = proof._counted("a:i", proof._follow(sent, PathChoice()))
    errors: list[Exception] = []
    batches = Batches(lambda _: ["1"], errors.append, limit=1000)
    list(batches.run([trace]))
    assert batches.ended == 1
    assert "forwarding loop" in str(errors[0])
    isolation = proof.isolation._view(matrix.endpoints["a:i"].tenant, "other", 0)
    assert (isolation.status, isolation.lost) == ("unproven", 1)
