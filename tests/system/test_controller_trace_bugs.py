"""`trace` leads to the line of each kind of bug in an app, and the Python client notices a broken app."""

import shlex
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path

import httpx
import networkx as nx
import pytest

from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.scenarios.random_flows import topology
from tests.support.scenarios.ryu_apps import controller, free_port, until_listening
from tests.support.traffic.pings import ping, until_pinged
from tests.support.waiting import until
from vswitchctl.client import Client
from vswitchctl.errors import AppFailed

APP = """
import itertools, json
from ryu.base.app_manager import RyuApp
from ryu.controller import handler, ofp_event
from ryu.lib import hub
from ryu.lib.packet import arp, ethernet, packet, udp

def add(dp, priority, actions, port=None, first=(), table=0, **match):
    p = dp.ofproto_parser
    if dp.ofproto.OFP_VERSION == 1:
        match = {name.replace("udp", "tp"): value for name, value in match.items()}
        body = {"actions": actions, "match": p.OFPMatch(dl_type=0x800, nw_proto=17, tp_dst=port, **match)}
    else:
        match |= {"eth_type": 0x800, "ip_proto": 17, "udp_dst": port} if port else {}
        instructions = [*first, p.OFPInstructionActions(4, actions)]
        body = {"instructions": instructions, "match": p.OFPMatch(**match), "table_id": table}
    dp.send_msg(p.OFPFlowMod(dp, priority=priority, **body))

class App(RyuApp):
    bridges = {}

    @handler.set_ev_cls(ofp_event.EventOFPStateChange, handler.MAIN_DISPATCHER)
    def connected(self, event):
        dp = self.bridges[event.datapath.id] = event.datapath
        ofp, p = dp.ofproto, dp.ofproto_parser
        out = p.OFPActionOutput
        add(dp, 9, [], 20)
        add(dp, 8, [out(2)], 20)  # 20
        add(dp, 9, [out(ofp.OFPP_MAX + 1)], 21)  # 21
        add(dp, 9, [out(2)], 22, in_port=7)  # 22
        add(dp, 9, [out(2)], 23)  # 23
        add(dp, 9, [], 23)
        json.loads("{}", object_hook=lambda _: add(dp, 9, [], 24))  # 24
        if dp.id == 1:
            add(dp, 9, [out(2)], 25)  # 25
        else:
            add(dp, 9, [out(2)], 25)
        if ofp.OFP_VERSION > 1:
            dp.send_msg(p.OFPGroupMod(dp, group_id=1, buckets=[p.OFPBucket(actions=[out(9)])]))  # 30
            add(dp, 9, [p.OFPActionGroup(1)], 30)
            dp.send_msg(p.OFPMeterMod(dp, meter_id=1, bands=[p.OFPMeterBandDrop(rate=8)]))  # 31
            add(dp, 9, [out(ofp.OFPP_FLOOD)], 31, [p.OFPInstructionMeter(1)])
            add(dp, 9, [out(2)], 32, table=5)  # 32
            add(dp, 0, [out(ofp.OFPP_CONTROLLER)])

    @handler.set_ev_cls(ofp_event.EventOFPPacketIn, handler.MAIN_DISPATCHER)
    def packet_in(self, event):
        msg = event.msg
        dp, ofp, p = msg.datapath, msg.datapath.ofproto, msg.datapath.ofproto_parser
        in_port = msg.in_port if ofp.OFP_VERSION == 1 else msg.match["in_port"]

        def send(port, data=msg.data, dp=dp, in_port=in_port):
            dp.send_packet_out(in_port=in_port, actions=[p.OFPActionOutput(port)], data=data)

        question, datagram = map(packet.Packet(msg.data).get_protocol, (arp.arp, udp.udp))
        if question and question.dst_ip == "10.0.0.8":
            return  # ignored ARP
        if question and question.dst_ip == "10.0.0.9":
            answer = arp.arp_ip(2, "02:00:00:00:00:99", "10.0.0.9", question.src_mac, question.src_ip)
            frame = ethernet.ethernet(question.src_mac, answer.src_mac, 0x806) / answer
            frame.serialize()
            return send(in_port, frame.data, in_port=ofp.OFPP_CONTROLLER)  # answered ARP
        match datagram and datagram.dst_port:
            case 1 if dp.id == 2:
                {}[in_port]  # 1
            case 2:
                return  # 2
            case 3:
                send(9)  # 3
            case 4:
                send(2, None)  # 4
            case 5:
                send(ofp.OFPP_IN_PORT)  # 5
            case 6:
                add(dp, 9, [], 6, in_port=7)  # 6
            case 7:
                add(dp, 9, [], 7, udp_src=datagram.src_port)  # 7
                send(2)
            case 8:
                send(9, dp=self.bridges[2], in_port=ofp.OFPP_CONTROLLER)  # 8
            case 9:
                hub.spawn(lambda: 1 / 0)  # 9
            case 10:
                dp.send_msg(p.OFPPortMod(dp, 2, dp.ports[2].hw_addr, 32, 32, 0))  # 10
                send(ofp.OFPP_FLOOD)
            case 11:
                hub.Event().wait()  # 11
            case 12:
                for number in itertools.count():
                    if number < 0: number = 0  # 12
            case 13:
                send(2, msg.data[:-1] + b"!")  # 13
            case _:
                send(ofp.OFPP_FLOOD)  # flood
"""

IN_HANDLER = {
    1: "s1 sends the packet to its controller; the last such packet came",
    2: "returned without a packet-out",
    3: "the output port does not exist",
    4: "sent a packet-out",
    5: "h0:eth0 (app.py",
    6: "does not match this packet",
    7: "as in the last real connection",
    8: "dropped on bridge s1",
    13: "has a wrong checksum",
    9: "raised ZeroDivisionError",
}
IN_FLOWS = {20: "shadows", 21: "has rejected a flow", 22: "only in in_port", 23: "has replaced", 24: "drops"}
AFTER_OPENFLOW_10 = {30: "in group 1", 31: "exceeds 8 kbit/s", 32: "in table 5"}


@pytest.fixture
def client(stack: Stack) -> Iterator[Client]:
    with Client(socket=stack.run_dir / "api.sock") as client:
        yield client


def line(mark: object) -> str:
    (number,) = (number for number, text in enumerate(APP.split("\n"), 1) if text.endswith(f"# {mark}"))
    return f"app.py:{number}"


def start(client: Client, home: Path, version: str = "OpenFlow13") -> None:
    until_listening(home)
    document = topology(nx.path_graph(2), f"unix:{home}/.vswitchctl/app.sock")
    for bridge in ("s0", "s1"):
        document["nodes"][bridge]["protocols"] = version
    client.apply(document)
    until_pinged("h0", "10.0.0.2", "the app forwards")


def send(port: int) -> None:
    run("ip", "netns", "exec", "h0", "bash", "-c", f"echo >/dev/udp/10.0.0.2/{port}")


def expect(client: Client, mark: int | str, words: str, to: str = "h1") -> None:
    """Wait until one sentence of a trace has both the words and the marked line."""

    def is_named() -> bool:
        view = client.trace("h0", to, **({"protocol": "udp", "port": mark} if to == "h1" else {}))
        print(mark, view.sentence, *view.hints, sep="\n  ")
        assert not view.delivered
        assert "json" not in view.sentence
        return any(words in text and line(mark) in text for text in (view.sentence, *view.hints))

    until(is_named, f"the trace names {line(mark)}", 10)


@pytest.mark.both_datapaths
@pytest.mark.parametrize(("version", "hang"), [("OpenFlow10", 11), ("OpenFlow13", 12)])
def test_a_trace_names_the_faulty_line(
    stack: Stack, client: Client, tmp_path: Path, version: str, hang: int
) -> None:
    with controller(tmp_path, {"app.py": APP}) as process:
        start(client, tmp_path, version)
        run("ip", "-n", "h0", "neigh", "flush", "all")
        healthy = stack.cli("trace", "h0", "h1", code=1)
        assert (
            "last time: the network delivers the packet from h0:eth0 to the port of "
            "h1:eth0, and would carry a reply"
        ) in healthy
        assert healthy.count(line("flood")) == 4
        assert "hint" not in healthy
        for port, words in (IN_FLOWS | (AFTER_OPENFLOW_10 if version != "OpenFlow10" else {})).items():
            expect(client, port, words)
        expect(client, 25, "s1 would send the packet back")

        _, advice = client.trace("h0", "h1", protocol="udp", port=2).sentence.split("to send one, run: ")
        stack.cli(*shlex.split(advice)[1:])
        expect(client, 2, IN_HANDLER[2])
        for port, words in IN_HANDLER.items():
            send(port)
            expect(client, port, words)
        for address in ("10.0.0.8", "10.0.0.9"):
            assert " 0 received" in ping("h0", address, "-W0.2")
        expect(client, "ignored ARP", "the ARP request of h0:eth0", "10.0.0.8")
        expect(client, "answered ARP", "has cached the MAC address 02:00:00:00:00:99", "10.0.0.9")
        send(10)
        expect(client, 10, "NO_FWD on the port of s0 to s1")

        send(hang)
        send(hang)
        expect(client, hang, "busy or waiting")
        until(lambda: f"now at {line(hang)}" in (tmp_path / "output").read_text(), "the log names the hang")
        process.terminate()
        assert process.wait(60) == 0


@pytest.mark.parametrize("version", ["OpenFlow10", "OpenFlow13"])
def test_the_flows_of_an_earlier_run_are_marked_or_deleted(
    stack: Stack, client: Client, tmp_path: Path, version: str
) -> None:
    with controller(tmp_path, {"app.py": APP}):
        start(client, tmp_path, version)
    mended = {"app.py": APP.replace("add(dp, 9, [], 20)", "")}
    with controller(tmp_path, mended, env=stack.env):
        until_pinged("h0", "10.0.0.2", "the app has connected")
        assert [flow.priority for flow in client.flows(bridge="s0") if flow.earlier_run] == [9]
        view = client.trace("h0", "h1", protocol="udp", port=20)
        assert "drops the packet (older than the running app)" in view.sentence
        assert "--clear-tables" in view.hints[0]
    with controller(tmp_path, mended, "--clear-tables", env=stack.env):
        until_pinged("h0", "10.0.0.2", "the app has connected")
        assert client.trace("h0", "h1", protocol="udp", port=20).forth.hops[0].priority == 8
    assert "EXISTS" not in (tmp_path / "output").read_text()


def test_a_block_waits_for_links_and_fails_on_an_exception(client: Client, tmp_path: Path) -> None:
    (tmp_path / "app.py").write_text(
        APP.replace("send(ofp.OFPP_FLOOD)  # flood", "msg.data[0] == 1 or send(ofp.OFPP_FLOOD)")
    )
    document = topology(nx.path_graph(2), "app")
    for bridge in ("s0", "s1"):
        document["nodes"][bridge]["protocols"] = "OpenFlow13"
    port = free_port()
    app = f"{tmp_path}/app.py ryu.app.rest_topology --observe-links --wsapi-port {port}"
    links = f"http://127.0.0.1:{port}/v1.0/topology/links"
    with (
        pytest.raises(AppFailed, match=f"KeyError: 2 .*{line(1)}"),
        client.running(document, app=app, check=True) as name,
    ):
        client.wait_for_links(name)
        assert len(httpx.get(links, trust_env=False).json()) == 2
        assert client.app_exceptions(name) == ()
        send(1)
        until(lambda: client.app_exceptions(name), "the handler has failed")
        before = datetime.now(UTC)
        assert before < client.link_down(name, "s0", "s1", allow_split=True).held_at < datetime.now(UTC)
        client.wait_for_links(name)
        assert httpx.get(links, trust_env=False).json() == []
    assert client.topologies() == ()
