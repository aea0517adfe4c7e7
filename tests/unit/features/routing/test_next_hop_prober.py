"""The probes of one bridge do not depend on the OpenFlow session of another."""

from collections.abc import Iterable
from types import SimpleNamespace

from openflow_apps.routing.next_hop_probes import reply_flows
from vswitchctl.errors import Unreachable
from vswitchctl.features.routing.next_hop_prober import address_of, probe_next_hops
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.switch import NextHopProbe


def probe_at(bridge: str, address: int) -> NextHopProbe:
    owner = Owner("site", "routers/edge")
    return NextHopProbe(bridge, owner, "web", 1, 4, address, (0x0A010001, 1), "rack", ofport=1, mac=2)


def test_a_session_that_ends_before_the_first_probe_spares_the_other_bridges() -> None:
    probes = {"br-lost": probe_at("br-lost", 0x0A0100FD), "br-good": probe_at("br-good", 0x0A0100FE)}
    sent: list[str] = []

    def send_frames(bridge: str, frames: Iterable[object]) -> None:
        if bridge == "br-lost":
            raise Unreachable("no session")
        sent.append(bridge)

    def dump_of(bridge: str, cookies: Iterable[int]) -> list[SimpleNamespace]:
        flows = reply_flows(probes[bridge])
        return [SimpleNamespace(key=flow.key, value=flow.value, packets=sent.count(bridge)) for flow in flows]

    driver = SimpleNamespace(send_frames=send_frames, dump_of=dump_of)
    replied, errors = probe_next_hops(probes.values(), lambda _: driver)
    assert replied == {address_of(probes["br-good"])}
    assert errors.keys() == {"br-lost"}
