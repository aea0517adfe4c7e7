"""Which connections and MACs a query is about, over a compiled topology and what a switch tells of it."""

from collections.abc import Iterable
from dataclasses import replace
from functools import partial

import pytest

from openflow_apps.qos import app as qos
from openflow_apps.qos import storm_control
from tests.support.call_counts import MOST, calls
from tests.support.samples.compiled_example import compiled
from tests.support.samples.many_vms import FEW, HOSTS, MANY
from tests.support.samples.many_vms import stored as among_vms
from vswitchctl.diagnostics.flows.names import HostNames
from vswitchctl.diagnostics.inventory.mac_table import mac_views
from vswitchctl.drivers.conntrack.dump import MAX_SEPARATE_DUMPS
from vswitchctl.errors import NotFound, Unreachable, UserError
from vswitchctl.features.conntrack.views import ConnectionService
from vswitchctl.features.qos.views import METER_SLOT_KINDS
from vswitchctl.model.flow import CountedFlow
from vswitchctl.model.state.conntrack import Connection
from vswitchctl.model.state.holders import InstalledHolders
from vswitchctl.model.state.resources import DesiredState, Owner
from vswitchctl.model.views.connections import ConnectionQuery, ConnectionView, FlushView, MacQuery
from vswitchctl.pipeline.actions import load
from vswitchctl.pipeline.cookies import LEARNED_RULE, cookie
from vswitchctl.pipeline.encode import flow
from vswitchctl.pipeline.fields import ETH_DST
from vswitchctl.pipeline.registers import NETWORK, OUT_PORT
from vswitchctl.pipeline.tables import L2_LEARNED

__all__ = ["compiled"]

Compiled = tuple[HostNames, DesiredState]

TABLE = """\
tcp,orig=(src=10.1.0.21,dst=10.1.0.11,sport=4000,dport=80),reply=(src=10.1.0.11,dst=10.1.0.21,sport=80,\
dport=4000),zone={zone},timeout=9,protoinfo=(state=ESTABLISHED)
udp,orig=(src=10.1.0.11,dst=10.1.0.21,sport=80,dport=53),reply=(src=10.1.0.21,dst=10.1.0.11,sport=53,dport=80),\
zone={zone},timeout=9,mark=1
icmpv6,orig=(src=fd00::1,dst=fd00::2,id=80,type=128,code=0),reply=(src=fd00::2,dst=fd00::1,id=80,type=129,\
code=0),zone={zone}
tcp,orig=(src=10.1.0.99,dst=10.1.0.11,sport=4000,dport=80),reply=(src=10.1.0.11,dst=10.1.0.99,sport=80,\
dport=4000),zone=777,timeout=9,protoinfo=(state=ESTABLISHED)
"""


class Switch:
    """What it is asked, and what it is told to forget."""

    def __init__(self, names: HostNames, text: str = TABLE) -> None:
        (self.zone,) = names.intent["office"].zones.values()
        self.text = text.format(zone=self.zone)
        self.asked: list[tuple[str, ...]] = []
        self.flushed: list[object] = []
        self.service = ConnectionService(lambda: names, self, self.appctl)  # type: ignore[arg-type]

    def appctl(self, *words: str) -> str:
        self.asked.append(words)
        return self.text

    def flush_zones(self, bridge: str, zones: Iterable[int]) -> None:
        self.flushed.append((bridge, list(zones)))

    def flush_connections(self, bridge: str, connections: Iterable[Connection]) -> None:
        self.flushed.append((bridge, [one.protocol for one in connections]))

    def find(self, **asked: object) -> tuple[ConnectionView, ...]:
        return self.service.connections(ConnectionQuery(**asked))  # type: ignore[arg-type]


def test_a_zone_is_asked_for_by_itself_and_what_is_of_no_other_is_left_out(compiled: Compiled) -> None:
    switch = Switch(compiled[0])
    views = switch.find()
    assert [(view.protocol, view.direction, view.denied) for view in views] == [
        ("icmpv6", "", False),
        ("tcp", "in", False),
        ("udp", "out", True),
    ]
    assert switch.asked == [("dpctl/dump-conntrack", "-s", "netdev@ovs-netdev", f"zone={switch.zone}")], (
        "one table, one zone"
    )
    (view,) = switch.find(protocol="tcp")
    assert (view.interface, view.tenant, view.network, view.acls) == ("web:eth0", "red", "red-web", ("web",))
    assert view.source is not None and view.source.endswith("office.yaml:10")
    assert MAX_SEPARATE_DUMPS > 1


@pytest.mark.parametrize(
    ("asked", "found"),
    [
        ({"port": 80}, {"tcp", "udp"}), ({"port": 53}, {"udp"}), ({"port": 128}, set()),
        ({"address": "10.1.0.21"}, {"tcp", "udp"}), ({"address": "fd00::/16"}, {"icmpv6"}),
        ({"address": "10.1.0.99"}, set()), ({"state": "established"}, {"tcp"}), ({"state": "LISTEN"}, set()),
        ({"tenant": "red", "protocol": "UDP"}, {"udp"}), ({"tenant": "blue"}, set()),
        ({"network": "office/blue-web"}, set()), ({"interface": "web"}, {"tcp", "udp", "icmpv6"}),
        ({"interface": "office/web:eth0", "topology": "office", "port": 4000}, {"tcp"}),
    ],
)  # fmt: skip
def test_conditions(compiled: Compiled, asked: dict[str, object], found: set[str]) -> None:
    assert {view.protocol for view in Switch(compiled[0]).find(**asked)} == found


@pytest.mark.parametrize(
    ("asked", "error", "says"),
    [
        ({"topology": "offic"}, NotFound, "office"), ({"tenant": "rde"}, NotFound, "red"),
        ({"network": "x"}, NotFound, "red-web"), ({"interface": "wbe:eth0"}, NotFound, "web:eth0"),
        ({"interface": "client"}, NotFound, "only for interfaces with ACLs"),
        ({"address": "10.1.0"}, UserError, "10.1.0.5"),
    ],
)  # fmt: skip
def test_what_is_not_there_is_said_with_what_is(
    compiled: Compiled, asked: dict[str, object], error: type[Exception], says: str
) -> None:
    with pytest.raises(error, match=says):
        Switch(compiled[0]).find(**asked)


def test_a_table_that_is_not_understood_is_no_answer(compiled: Compiled) -> None:
    with pytest.raises(Unreachable, match="cannot parse the list of connections"):
        Switch(compiled[0], "tcp orig=(src=10.1.0.21)\n").find()


def test_too_many_are_refused_whatever_they_are(compiled: Compiled, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("vswitchctl.features.conntrack.views.MAX_CONNECTIONS", 2)
    with pytest.raises(UserError, match="more than 2 connections match"):
        Switch(compiled[0]).find()
    assert len(Switch(compiled[0]).find(port=80)) == 2


def test_the_connections_of_a_former_holder_are_not_listed_for_its_successor(compiled: Compiled) -> None:
    names = compiled[0]
    (zone,) = names.intent["office"].zones.values()
    holder = names.zone_holders[zone]
    assert Switch(replace(names, installed=InstalledHolders({zone: holder}))).find()
    former = InstalledHolders({zone: holder._replace(tenant="blue")})
    assert not Switch(replace(names, installed=former)).find()


def test_a_zone_is_flushed_whole_where_all_of_it_is_meant_and_else_one_by_one(compiled: Compiled) -> None:
    switch = Switch(compiled[0])
    assert switch.service.flush(ConnectionQuery(interface="web")) == FlushView(flushed=3)
    assert switch.flushed == [("br-a", [switch.zone])]
    done = switch.service.flush(ConnectionQuery(address="::/0"))
    assert (done.flushed, done.left, bool(done.reason)) == (0, 1, True)
    assert switch.service.flush(ConnectionQuery(port=80)) == FlushView(flushed=2)
    assert switch.flushed[1:] == [("br-a", ["tcp", "udp"])]
    with pytest.raises(UserError, match="cannot flush all connections of all topologies at once"):
        switch.service.flush(ConnectionQuery())


@pytest.mark.parametrize("name", ["tenant", "network", "interface", "protocol", "address", "state"])
@pytest.mark.parametrize("others", [{}, {"port": 80}])
def test_an_empty_filter_flushes_nothing(compiled: Compiled, name: str, others: dict[str, int]) -> None:
    switch = Switch(compiled[0])
    with pytest.raises(UserError, match=f"the filter '{name}' is empty"):
        switch.service.flush(ConnectionQuery(**{name: ""}, **others))
    assert switch.flushed == []


def learned(names: HostNames, mac: int, network: str, port: int) -> CountedFlow:
    """As a switch tells of what it learned."""
    one = flow(
        L2_LEARNED,
        10,
        {NETWORK: names.intent["office"].tags[network], ETH_DST: mac},
        [load(OUT_PORT, port)],
        cookie=cookie(Owner("office", "links/x"), LEARNED_RULE),
    )
    return CountedFlow(one.key, one.value, 5, 500, 12.5)


def test_macs_are_where_they_are_attached_and_where_they_were_learned(compiled: Compiled) -> None:
    names, _ = compiled
    (number,) = [
        port for (bridge, port), end in names.port_peers.items() if (bridge, end) == ("br-a", "br-b")
    ]
    told = {
        "br-a": [
            learned(names, 0x0200000000AA, "blue-web", number),
            learned(names, 0x0200000000AB, "red-web", 99),
        ],
        "br-b": [],
    }

    def find(**asked: object) -> list[tuple[str, str, str, str]]:
        views = mac_views(names, MacQuery(**asked), told.__getitem__, dict)  # type: ignore[arg-type]
        return [(view.kind, view.bridge, view.port, view.entity) for view in views]

    assert find(kind="learned", tenant="blue") == [("learned", "br-a", "br-b", "links/br-a--br-b")]
    assert find(kind="learned", network="red-web") == [("learned", "br-a", "", "")], "of a port that went"
    assert find(kind="declared", bridge="br-b") == [
        ("declared", "br-b", "blue1:eth0", "interfaces/blue1:eth0"),
        ("declared", "br-b", "client:eth0", "interfaces/client:eth0"),
    ]
    assert find(mac="02:00:00:00:00:AA")[0][0] == "learned"
    assert len(find()) == 5 and find() == find()
    for wrong in ({"mac": "02:00"}, {"bridge": "br-x"}, {"topology": "x"}, {"tenant": "x"}):
        with pytest.raises(UserError):
            find(**wrong)


def test_a_declared_mac_is_not_learned_at_its_own_port(compiled: Compiled) -> None:
    """A migration announces it there; the next one would take it for a machine nested in the guest."""
    names, _ = compiled
    topology = names.intent["office"].topology
    (number,) = [port for (_, port), end in names.port_peers.items() if end == "client:eth0"]
    own = int(topology.endpoint_mac("client:eth0").replace(":", ""), 16)
    told = {"br-a": [], "br-b": [learned(names, mac, "red-web", number) for mac in (own, 0x0200000000AB)]}
    views = mac_views(names, MacQuery(kind="learned"), told.__getitem__, dict)
    assert [(view.port, view.mac) for view in views] == [("client:eth0", "02:00:00:00:00:ab")]


def test_ten_times_the_declared_macs_take_about_ten_times_the_work() -> None:
    def work(vms: int) -> int:
        names = HostNames({"t": among_vms("overlay", vms)}, {}, {}, {}, "hv0")
        listing = partial(mac_views, names, MacQuery(kind="declared"), lambda _: (), dict)
        assert len(listing()) == vms // HOSTS
        return calls(listing)

    assert work(MANY) <= MOST * work(FEW)


def test_every_slot_of_a_meter_has_its_word() -> None:
    """The app numbers them; here they are named in that order."""
    slots = {
        qos.RATE_FROM: ("out", "rate"),
        qos.PACKETS_FROM: ("out", "packets"),
        qos.RATE_TO: ("in", "rate"),
        qos.PACKETS_TO: ("in", "packets"),
        storm_control.BROADCAST_SLOT: ("out", "broadcast"),
        storm_control.MULTICAST_SLOT: ("out", "multicast"),
        storm_control.UNKNOWN_UNICAST_SLOT: ("out", "unknown-unicast"),
    }
    assert dict(enumerate(METER_SLOT_KINDS)) == slots
