"""trace on the command line and over HTTP: what is asked arrives, and what is answered is shown."""

from collections.abc import Iterator
from datetime import UTC, datetime

import pytest

from tests.support.api.command_line import CommandLine
from tests.support.api.served_api import Served, namespace, topology
from vswitchctl.errors import UserError
from vswitchctl.model.views.trace import (
    DroppedPacket,
    Hop,
    LiveQuery,
    Stage,
    TracedPath,
    TraceRequest,
    TraceView,
)


def view(delivered: bool) -> TraceView:
    hops = (
        Hop(bridge="br-a", table="classify", priority=100, match="in_port=1", words="in by a → then acl_to"),
        Hop(bridge="br-a", table="qos_to", priority=0, words="anything → then output"),
        Hop(
            bridge="br-a",
            table="acl_to",
            priority=0,
            words="anything → denied",
            entity="t/acls/web",
            rule=3,
            source="web.yaml:31",
        ),
    )
    sentence = "blocked by acl web rule 3 (web.yaml:31)"
    way = TracedPath(packet="tcp", bridge="br-a", verdict="blocked", sentence=sentence, hops=hops, decided=2)
    return TraceView(source="a:eth0", to="b:eth0", sentence=sentence, delivered=delivered, forth=way)


def test_the_sentence_comes_first_and_the_deciding_flow_is_marked(cli: CommandLine, api: Served) -> None:
    api.service.trace_views["a"] = view(delivered=False)
    result = cli.run("trace", "a", "b", "--tcp", "80", "--ip", "6", "--packet", "nw_ttl=1", "--verbose")
    assert result.code == 2
    lines = result.out.splitlines()
    assert lines[0] == "blocked by acl web rule 3 (web.yaml:31)"
    assert lines[2] == "request: tcp"
    assert [line.split()[:3] for line in lines[4:]] == [["br-a", "classify", "in"], ["►", "br-a", "acl_to"]]
    assert lines[-1].endswith("t/acls/web rule 3 (web.yaml:31)")
    (asked,) = api.service.traced
    assert asked == TraceRequest(source="a", to="b", protocol="tcp", port=80, version=6, packet="nw_ttl=1")


def test_the_stages_come_first_and_the_verdict_last(cli: CommandLine, api: Served) -> None:
    blocked = view(delivered=False)
    stages = (Stage(kind="source", text="a sends"), Stage(kind="inbound-acl", text="blocked", stops=True))
    forth = blocked.forth.model_copy(update={"stages": stages})
    api.service.trace_views["a"] = blocked.model_copy(update={"forth": forth})
    result = cli.run("trace", "a", "b")
    assert result.code == 2
    assert result.out.splitlines() == [
        "source         a sends",
        "inbound ACL    blocked",
        "",
        blocked.sentence,
    ]
    assert "acl_to" in cli.run("trace", "a", "b", "-v").out


def test_what_arrives_exits_with_0_and_json_is_the_view(cli: CommandLine, api: Served) -> None:
    api.service.trace_views["a"] = view(delivered=True)
    result = cli.run("trace", "a", "b", "--json")
    assert result.code == 0
    assert TraceView.model_validate_json(result.out) == view(delivered=True)
    assert api.service.traced[-1].protocol == "icmp"


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (("--tcp", "80", "--udp", "53"), "the options select more than one protocol for the packet"),
        (("--ip", "5"), "there is no IP version 5"),
        ((), "no end 'a'"),
    ],
)
def test_what_cannot_be_traced_is_said(cli: CommandLine, arguments: tuple[str, ...], message: str) -> None:
    result = cli.run("trace", "a", "b", *arguments)
    assert result.code == 1
    assert message in result.err


def test_a_request_that_is_none_is_refused(api: Served) -> None:
    assert api.http.post("/trace", json={"to": "a"}).status_code == 422
    assert api.http.post("/trace", json={"source": "a", "to": "b", "port": 70000}).status_code == 422
    assert api.http.post("/trace", json={"source": "a", "to": "b"}).status_code == 404


def dropped(packets: int = 4, **other: object) -> DroppedPacket:
    base = DroppedPacket(
        time=datetime(2026, 1, 31, 12, tzinfo=UTC),
        packet="icmp,nw_src=10.1.0.22",
        entered="other:eth0",
        topology="t",
        bridge="br-a",
        table="acl_to",
        verdict="blocked",
        sentence="blocked by acl web rule 3 (web.yaml:31)",
        entity="t/acls/web",
        rule=3,
        source="web.yaml:31",
        packets=packets,
        packets_per_second=2.5,
    )
    return base.model_copy(update=other)


def test_dropped_packets_are_shown_as_they_come(cli: CommandLine, api: Served) -> None:
    api.service.dropped = ((dropped(),), (), (dropped(1, left_out=7), dropped(9)))
    result = cli.run("trace", "--live", "--packet", "icmp", "--count", "3", "--timeout", "2")
    assert result.code == 2
    assert result.out.splitlines()[:3] == [
        "blocked by acl web rule 3 (web.yaml:31)",
        "  dropped in table acl_to of bridge br-a, source: other:eth0, packet: icmp,nw_src=10.1.0.22",
        "  4 packets, 2.5 per second",
    ]
    assert (
        result.out.splitlines()[5]
        == "  1 packet, 2.5 per second; 7 more kinds of dropped packets are not shown"
    )
    assert api.service.looked == [LiveQuery(packet="icmp", count=3, timeout=2)]
    api.service.trace_views["other"] = view(delivered=False)
    result = cli.run("trace", "--live", "other", "web", "--json")
    views = [DroppedPacket.model_validate_json(line) for line in result.out.splitlines()]
    assert views == [dropped(), dropped(1, left_out=7), dropped(9)]
    assert api.service.looked[-1] == LiveQuery(source="other", to="web")


def test_nothing_dropped_is_said_and_exits_with_0(cli: CommandLine) -> None:
    result = cli.run("trace", "--live", "--timeout", "0.5")
    assert (result.code, result.out) == (0, "no packets were dropped in 0.5 seconds\n")
    assert cli.run("trace", "--live", "--json").out == ""


def test_what_ends_the_stream_early_is_an_error(cli: CommandLine, api: Served) -> None:
    def grows() -> Iterator[tuple[DroppedPacket, ...]]:
        yield (dropped(),)
        raise UserError("the netdev datapath keeps 90000 flows", "say more of the packet")

    api.service.dropped = grows()
    result = cli.run("trace", "--live")
    assert result.code == 1
    assert "error: the netdev datapath keeps 90000 flows; say more of the packet" in result.err
    assert cli.run("trace", "--live", "nobody").err.startswith("error: no end 'nobody'")


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (
            ("a", "--live", "--tcp", "80"),
            (
                "you cannot combine --live with options that describe a single packet. Use --packet to "
                "filter by header fields"
            ),
        ),
        (
            ("--live", "--established"),
            (
                "you cannot combine --live with options that describe a single packet. Use --packet to "
                "filter by header fields"
            ),
        ),
        (
            ("a", "--live", "--tcp", "0"),
            "you cannot combine --live with options that describe a single packet",
        ),
        (("a", "b", "--count", "1"), "add --live"),
        (("--packet", "tcp"), "the command needs the source of the packet"),
    ],
)
def test_what_makes_no_sense_together(cli: CommandLine, arguments: tuple[str, ...], message: str) -> None:
    result = cli.run("trace", *arguments)
    assert result.code == 1 and message in result.err


def test_what_is_told_of_a_connection_arrives(cli: CommandLine, api: Served) -> None:
    api.service.trace_views["wan"] = view(delivered=True)
    assert cli.run("trace", "wan", "--packet", "icmp,ip_src=10.1.0.9", "--ct-state", "est|rpl").code == 0
    assert api.service.traced[-1] == TraceRequest(
        source="wan", packet="icmp,ip_src=10.1.0.9", ct_state="est|rpl"
    )
    assert cli.run("trace", "wan", "b", "--established", "--connection", "tcp,tcp_dst=80").code == 0
    assert api.service.traced[-1] == TraceRequest(
        source="wan", to="b", established=True, connection="tcp,tcp_dst=80"
    )


def test_an_address_stands_for_its_endpoint(cli: CommandLine, api: Served) -> None:
    document = topology()
    document["nodes"]["web2"] = namespace(["10.1.0.2/24", "10.1.0.3/24"])
    api.http.put("/topologies/pair", json={"topology": document}).raise_for_status()
    api.service.trace_views = {f"pair/{end}": view(delivered=True) for end in ("web1:eth0", "web2:eth0")}
    for address, source, packet in (("10.1.0.1", "web1", ""), ("10.1.0.3", "web2", "ip_src=10.1.0.3")):
        assert cli.run("trace", address, "10.1.0.9").code == 0
        asked = api.service.traced[-1]
        assert (asked.source, asked.packet, asked.version) == (f"pair/{source}:eth0", packet, 4)
    assert cli.run("trace", "10.1.0.1/24", "10.1.0.9/24").code == 0
    assert (api.service.traced[-1].source, api.service.traced[-1].to) == ("pair/web1:eth0", "10.1.0.9")
    assert "no endpoint has the IP address 10.1.0.7" in cli.run("trace", "10.1.0.7", "web1").err
    assert "not an IPv6 address" in cli.run("trace", "10.1.0.1", "web2", "--ip", "6").err
    assert "both the source" in cli.run("trace", "10.1.0.1", "web2", "--packet", "ip_src=10.1.0.5").err


def test_an_address_of_two_tenants_is_ambiguous(cli: CommandLine, api: Served) -> None:
    document = topology()
    document["tenants"]["blue"] = {}
    document["networks"]["other"] = {"tenant": "blue", "subnets": ["10.1.0.0/24"]}
    document["nodes"]["web2"] = namespace("10.1.0.1/24") | {"tenant": "blue"}
    document["nodes"]["web2"]["interfaces"]["eth0"]["network"] = "other"
    api.http.put("/topologies/pair", json={"topology": document}).raise_for_status()
    assert "these endpoints: pair/web1:eth0, pair/web2:eth0" in cli.run("trace", "10.1.0.1", "10.1.0.9").err
