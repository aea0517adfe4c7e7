"""Programs read a real switch through /flows, the routes of ofctl_rest and the Python client."""

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import httpx
import networkx as nx
import pytest

from tests.support import documents
from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.scenarios.equal_paths import LEAF_SPINE, fabric
from tests.support.traffic.pings import until_pinged
from vswitchctl.client import Client
from vswitchctl.errors import InvalidTopology, NotFound, UserError
from vswitchctl.topology import TopologyBuilder

TOPOLOGY = """
name: read
tenants: {red: {}}
networks: {lan: {subnets: [10.1.0.0/24], gateway: 10.1.0.254}}
routers: {r: {networks: [lan]}}
qos: {slow: {max_rate: 10mbit}}
acls: {web: [{direction: in, action: allow, protocol: tcp, ports: [80]}]}
nodes:
  br0: {kind: bridge}
  web: {kind: namespace, bridge: br0, interfaces: {eth0: {network: lan, ip: 10.1.0.1/24, acls: web}}}
  pc: {kind: namespace, bridge: br0, interfaces: {eth0: {network: lan, ip: 10.1.0.2/24, qos: slow}}}
"""

DURATION = "duration_sec duration_nsec"
KEYS = {
    "flow": f"length table_id {DURATION} priority idle_timeout hard_timeout flags cookie packet_count "
    "byte_count match actions",
    "aggregateflow": "packet_count byte_count flow_count",
    "table": "table_id active_count lookup_count matched_count",
    "tablefeatures": "table_id name metadata_match metadata_write config max_entries properties",
    "port": "port_no rx_packets tx_packets rx_bytes tx_bytes rx_dropped tx_dropped rx_errors tx_errors "
    f"rx_frame_err rx_over_err rx_crc_err collisions {DURATION}",
    "portdesc": "port_no hw_addr name config state curr advertised supported peer curr_speed max_speed",
    "queue": f"port_no queue_id tx_bytes tx_packets tx_errors {DURATION}",
    "queueconfig": "port queues",
    "group": f"length group_id ref_count packet_count byte_count {DURATION} bucket_stats",
    "groupdesc": "type group_id buckets",
    "groupfeatures": "types capabilities max_groups actions",
    "meter": f"meter_id len flow_count packet_in_count byte_in_count {DURATION} band_stats",
    "meterconfig": "flags meter_id bands",
    "meterfeatures": "max_meter band_types capabilities max_bands max_color",
    "role": "role generation_id",
}
"""The keys that Ryu's documentation of ofctl_rest gives for OpenFlow 1.3."""


class Stats:
    def __init__(self, stack: Stack, http: httpx.Client, bridge: str = "br0") -> None:
        self.bridge = bridge
        self.stack = stack
        self.http = http
        self.dpid = int(stack.vsctl("get", "bridge", bridge, "datapath_id").strip('"\n'), 16)

    def read(self, kind: str, rest: str = "", **wanted: Any) -> Any:
        url = f"http://localhost/stats/{kind}/{self.dpid}{rest}"
        reply = self.http.post(url, json=wanted) if wanted else self.http.get(url)
        assert reply.status_code == 200, reply.text
        return reply.json()[str(self.dpid)]

    def numbers(self, pattern: str, command: str, *arguments: str) -> list[int]:
        text = self.stack.ofctl(command, self.bridge, *arguments)
        return sorted(int(number, 0) for number in re.findall(pattern, text))


@pytest.fixture(scope="module")
def stats(shared: Stack, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Stats]:
    """A bridge with an ACL, a router and a meter, and with a flow, a group and a queue of another program."""
    file = tmp_path_factory.mktemp("read") / "read.yaml"
    file.write_text(TOPOLOGY)
    shared.apply(file)
    until_pinged("web", "10.1.0.2", "the counters have packets")
    shared.ofctl("add-group", "br0", "group_id=7,type=ff,bucket=watch_port:5,output:5")
    shared.ofctl(
        "add-flow", "br0", "cookie=9,table=200,tcp,tp_dst=80,priority=7,actions=group:7,goto_table:201"
    )
    run("ip", "link", "add", "queued", "up", "type", "veth", "peer", "name", "queued-far")
    port = "add-port br0 queued -- set interface queued ofport_request=5 -- set port queued qos=@qos"
    queue = "--id=@qos create qos type=linux-htb queues:1=@one -- --id=@one create queue dscp=0"
    shared.vsctl(*port.split(), "--", *queue.split())
    with shared.http() as http:
        yield Stats(shared, http)
    qos = shared.vsctl("get", "port", "queued", "qos").strip()
    queue = shared.vsctl("get", "qos", qos, "queues:1").strip()
    shared.vsctl("del-port", "queued")
    shared.vsctl("destroy", "qos", qos, "--", "destroy", "queue", queue)
    run("ip", "link", "delete", "queued")


@pytest.mark.parametrize("kind", KEYS)
def test_a_route_has_the_documented_keys(stats: Stats, kind: str) -> None:
    assert {frozenset(entry) for entry in stats.read(kind)} == {frozenset(KEYS[kind].split())}


@pytest.mark.ci
def test_the_flows_agree_with_ovs_ofctl(stats: Stats) -> None:
    flows = stats.read("flow")
    assert sorted(flow["cookie"] for flow in flows) == stats.numbers(r"cookie=(\w+), d", "dump-flows")
    assert sorted(flow["table_id"] for flow in flows) == stats.numbers(r"table=(\d+), n", "dump-flows")
    assert stats.read("aggregateflow")[0]["flow_count"] == len(flows)
    assert sum(table["active_count"] for table in stats.read("table")) == len(flows)
    match = {"dl_type": 2048, "nw_proto": 6, "tp_dst": 80}
    (rule,) = stats.read("flow", match=match)
    assert rule["match"].items() >= match.items()
    assert [rule["priority"]] == stats.numbers(r"priority=(\d+)", "dump-flows", "tcp,tp_dst=80")
    (table,) = stats.numbers(r"goto_table:(\d+)", "dump-flows", "tcp,tp_dst=80")
    assert rule["actions"] == ["GROUP:7", f"GOTO_TABLE:{table}"]
    assert stats.read("aggregateflow", match=match)[0]["flow_count"] == 1
    for key in ("table_id", "priority", "cookie"):
        selected = stats.read("flow", **{key: rule[key], "cookie_mask": 2**64 - 1 if key == "cookie" else 0})
        assert len(selected) == sum(flow[key] == rule[key] for flow in flows)
    assert [flow["table_id"] for flow in stats.read("flow", out_group=7)] == [200]


def test_the_other_routes_agree_with_ovs_ofctl(stats: Stats) -> None:
    def values(kind: str, key: str) -> list[Any]:
        return sorted(entry[key] for entry in stats.read(kind))

    assert stats.http.get("http://localhost/stats/switches").json() == [stats.dpid]
    assert f"Software: {stats.read('desc')['sw_desc']}" in stats.stack.ofctl("dump-desc", "br0")
    before = stats.numbers(r"rx pkts=(\d+)", "dump-ports")
    received = values("port", "rx_packets")
    assert 0 < sum(before) <= sum(received) <= sum(stats.numbers(r"rx pkts=(\d+)", "dump-ports"))
    assert [port["port_no"] for port in stats.read("port", "/LOCAL")] == ["LOCAL"]
    (port,) = stats.read("portdesc", "/5")
    assert f"5(queued): addr:{port['hw_addr']}" in stats.stack.ofctl("dump-ports-desc", "br0")
    assert port["curr_speed"] // 1000 in stats.numbers(r"speed: (\d+)", "dump-ports-desc")
    assert values("queue", "queue_id") == stats.numbers(r"queue (\d+):", "queue-stats")
    assert [queue["port_no"] for queue in stats.read("queue", "/ALL/1")] == [5]
    (configured,) = stats.read("queueconfig", "/5")
    queues = sorted(queue["queue_id"] for queue in configured["queues"])
    assert queues == stats.numbers(r"queue (\d+):", "queue-get-config", "5")
    meters = [meter["meter_id"] for meter in stats.read("meter") if meter["meter_id"] != "CONTROLLER"]
    assert sorted(meters) == stats.numbers(r"meter=(\d+)", "dump-meters")
    rates = sorted(meter["bands"][0]["rate"] for meter in stats.read("meterconfig"))
    assert rates == stats.numbers(r"rate=(\d+)", "dump-meters")
    assert values("meterfeatures", "max_meter") == stats.numbers(r"max_meter:(\d+)", "meter-features")
    assert values("group", "group_id") == stats.numbers(r"group_id=(\d+)", "dump-group-stats")
    (group,) = stats.read("groupdesc")
    assert (group["type"], group["buckets"][0]["actions"]) == ("FF", ["OUTPUT:5"])
    most = stats.read("groupfeatures")[0]["max_groups"][0]["ALL"]
    assert most in stats.numbers(r"max_groups=(\w+)", "dump-group-features")
    entries = stats.read("tablefeatures")[0]["max_entries"]
    assert entries in stats.numbers(r"max_entries=(\d+)", "dump-table-features")


@pytest.mark.parametrize(
    ("request_line", "body", "status", "text"),
    [
        ("POST flowentry/add", '{"dpid": 1}', 405, "topology"),
        ("DELETE flowentry/clear/DPID", "", 405, "--wsapi-port"),
        ("POST flow/DPID", '{"tabel_id": 1}', 400, "tabel_id"),
        ("POST flow/DPID", '{"match": {"nw_dest": "10.0.0.1"}}', 400, "nw_dest"),
        ("POST flow/DPID", '{"match": {"nw_dst": "10.0.0.1"}}', 400, "prerequisites"),
        ("POST flow/DPID", '{"table_id": 999}', 400, "invalid"),
        ("POST flow/DPID", "{", 400, "invalid"),
        ("GET flows/DPID", "", 404, "aggregateflow"),
        ("GET flow/1", "", 404, "/stats/switches"),
        ("GET port/DPID/x", "", 400, "number"),
    ],
)
def test_a_wrong_request_is_refused(
    stats: Stats, request_line: str, body: str, status: int, text: str
) -> None:
    method, path = request_line.replace("DPID", str(stats.dpid)).split()
    form = {"Content-Type": "application/x-www-form-urlencoded"}
    reply = stats.http.request(method, f"http://localhost/stats/{path}", content=body, headers=form)
    assert (reply.status_code, text in reply.text) == (status, True), reply.text


def test_the_client_reads_structured_values(stats: Stats) -> None:
    with Client(socket=stats.stack.run_dir / "api.sock") as client:
        rules = client.flows(has=["ct_tp_dst"], match=["ct_tp_dst=80"])
        matched = {(rule.match_fields["ct_tp_dst"], rule.match_fields["dl_type"]) for rule in rules}
        assert matched == {(80, 0x0800), (80, 0x86DD)}
        actions = [action for flow in client.flows() for action in flow.action_list]
        assert not {action.type for action in actions} & {"unknown", "action", "instruction"}
        assert any(action.type == "ct" and "commit" in action.arguments for action in actions)
        (group,) = client.groups("br0")
        (bucket,) = group.buckets
        assert (group.number, group.type, bucket.watch_port, bucket.actions[0].value) == (7, "ff", 5, 5)
        assert {port.peer for port in client.port_counters() if port.rx_packets} == {"web:eth0", "pc:eth0"}
        assert [int(bridge.dpid, 16) for bridge in client.bridges()] == [stats.dpid]
        with pytest.raises(UserError, match="tcp_dst"):
            client.flows(has=["tcp_dts"])
        with pytest.raises(UserError, match="protocl"):
            client.trace("web", "pc", protocl="tcp")
        with pytest.raises(InvalidTopology):
            client.apply(TopologyBuilder("bad").linux_bridge("lb", network="none"))
    assert "match_fields" not in stats.stack.get("/flows?limit=1")[0]


def test_a_flow_has_only_the_requested_fields(stats: Stats) -> None:
    with Client(socket=stats.stack.run_dir / "api.sock") as client:
        (flow,) = client.flows(fields=["packets", "table"], limit=1)
    assert flow.model_dump().keys() == {"packets", "table"}
    assert not hasattr(flow, "priority")


def test_a_repeated_filter_selects_all_its_values(stats: Stats) -> None:
    with Client(socket=stats.stack.run_dir / "api.sock") as client:

        def select(**filters: Any) -> list[tuple[int, int, str]]:
            return sorted((flow.table_id, flow.priority, flow.match) for flow in client.flows(**filters))

        for name, values in (("table", ["0", "200"]), ("port", ["web", "pc", "web:eth0"])):
            each = [set(select(**{name: value})) for value in values]
            assert each[0] != each[1]
            assert select(**{name: values}) == sorted(set.union(*each))
        with pytest.raises(NotFound, match="br1"):
            select(bridge=["br0", "br1"])
        with pytest.raises(UserError, match="'bridge' is empty"):
            select(bridge=[])
        with pytest.raises(UserError, match="'network' takes one value"):
            select(network=["lan", "other"])


def test_a_route_takes_the_datapath_id_as_the_list_of_bridges_prints_it(stats: Stats) -> None:
    (bridge,) = stats.stack.get("/bridges")
    assert list(stats.http.get(f"http://localhost/stats/desc/{bridge['dpid']}").json()) == [str(stats.dpid)]


def test_the_script_of_the_guide_reads_the_rule(stats: Stats) -> None:
    (block,) = documents.blocks("sh", "docs/how-to/query-flows.md")
    script = block.text.replace("/run/vswitchctl/", f"{stats.stack.run_dir}/")
    assert '"nw_proto": 6' in run("sh", "-ec", script)


def test_the_pages_of_several_bridges_list_each_flow_once(shared: Stack, tmp_path: Path) -> None:
    file = tmp_path / "three.yaml"
    nodes: dict[str, Any] = {f"t{number}": {"kind": "bridge"} for number in (1, 2, 3)}
    for bridge in ("t1", "t3"):
        interfaces = {"eth0": {"network": "lan"}}
        nodes[f"on-{bridge}"] = {"kind": "namespace", "bridge": bridge, "interfaces": interfaces}
    links = [{"ends": ["t1", "t2"]}, {"ends": ["t2", "t3"]}]
    file.write_text(json.dumps({"name": "three", "networks": {"lan": {}}, "nodes": nodes, "links": links}))
    shared.apply(file)
    fields = "fields=bridge,table,priority,match"
    first = shared.get(f"/flows?bridge=t1&{fields}")
    expected = first + shared.get(f"/flows?bridge=t3&{fields}")
    assert shared.get(f"/flows?bridge=t1&bridge=t3&{fields}") == expected
    with shared.http() as http:
        for limit in (len(first) - 1, len(first), len(first) + 1, len(expected)):
            reply = http.get(f"/flows?bridge=t1&bridge=t3&{fields}&limit={limit}")
            listed = reply.json()
            while "next" in reply.links:
                assert len(reply.json()) == limit
                reply = http.get(f"http://localhost{reply.links['next']['url']}")
                listed += reply.json()
            assert listed == expected
    with Client(socket=shared.run_dir / "api.sock") as client:
        client.destroy("three")


def test_the_client_reports_the_warnings_of_validate(shared: Stack, tmp_path: Path) -> None:
    graph = nx.Graph(name="weights")
    graph.add_nodes_from(["w1", "w2", "w3"], kind="bridge")
    graph.add_weighted_edges_from([("w1", "w2", 1), ("w2", "w3", 10)])
    file = tmp_path / "weights.graphml"
    nx.write_graphml(graph, file)
    with Client(socket=shared.run_dir / "api.sock") as client:
        with pytest.warns(UserWarning, match="weights are ignored"):
            plan = client.plan(graph)
        for texts in (plan.warnings, plan.findings, client.plan(file).warnings, client.apply(file).findings):
            assert sum("weights are ignored" in text for text in texts) == 1
        assert client.plan(client.graph("weights")).findings == ()
        client.destroy("weights")
        empty = tmp_path / "empty.yaml"
        empty.write_text("{name: empty, acls: {x: [{direction: in, action: allow, ports: []}]}}")
        assert sum("the value is empty" in text for text in client.plan(empty).findings) == 1


def test_the_client_takes_dicts_and_programs_and_holds_links(shared: Stack, tmp_path: Path) -> None:
    interfaces = {"eth0": {"network": "lan"}}
    nodes: dict[str, Any] = {"d1": {"kind": "bridge"}, "d2": {"kind": "bridge"}}
    for bridge in ("d1", "d2"):
        nodes[f"on-{bridge}"] = {"kind": "namespace", "bridge": bridge, "interfaces": interfaces}
    links = [{"ends": ["d1", "d2"], "kind": "veth", "number": number} for number in (1, 2)]
    data = {"name": "dict", "networks": {"lan": {}}, "nodes": nodes, "links": links}
    saved = tmp_path / "saved.graphml"
    program = tmp_path / "program.py"
    program.write_text(f"import networkx\ntopology = networkx.read_graphml({str(saved)!r})")
    with Client(socket=shared.run_dir / "api.sock") as client:
        client.apply(data)
        assert "dict" in {topology.name for topology in client.topologies()}
        assert client.link_down("dict", "d1", "d2", number=2).held
        with pytest.raises(UserError, match="would split"):
            client.link_down("dict", "d1", "d2")
        assert client.link_down("dict", "d1", "d2", allow_split=True).splits == ("lan",)
        nx.write_graphml(client.graph("dict", flat=True), saved)
        for number in (1, 2):
            client.link_up("dict", "d1", "d2", number=number)
            assert not shared.get(f"/links/dict/d1/d2/hold?number={number}")["held"]
        for source in (saved, program, client.graph("dict", flat=True), client.graph("dict")):
            plan = client.plan(source)
            assert plan.findings == ()
            assert plan.declared is not None and not plan.declared.changes
        with pytest.raises(InvalidTopology, match="nodse"):
            client.plan({"name": "dict", "nodse": {}})
        with pytest.raises(UserError, match="'list' is not a topology"):
            client.plan([data])  # type: ignore[arg-type]
        with pytest.raises(UserError, match="absent"):
            client.plan(tmp_path / "absent.py")
        client.destroy("dict")


def test_a_filter_reads_each_match_as_it_is_printed(stats: Stats) -> None:
    for match in {flow["match"] for flow in stats.stack.get("/flows?bridge=br0")}:
        found = stats.http.get("/flows", params={"bridge": "br0", "match": match, "fields": "match"})
        assert found.status_code == 200, found.text
        assert {"match": match} in found.json()


def test_every_route_reads_the_groups_of_equal_paths(shared: Stack, tmp_path: Path) -> None:
    document = fabric(LEAF_SPINE, "veth")
    document["links"].append({"ends": ["left", "spine1"], "kind": "veth", "number": 2})
    file = tmp_path / "fabric.yaml"
    file.write_text(json.dumps(document))
    shared.apply(file)
    with shared.http() as http:
        for bridge in ("spine1", "left"):
            stats = Stats(shared, http, bridge)
            for kind, keys in KEYS.items():
                assert all(entry.keys() == set(keys.split()) for entry in stats.read(kind))
            groups = stats.read("groupdesc")
            assert sorted(group["group_id"] for group in groups) == stats.numbers(r"_id=(\d+)", "dump-groups")
        assert "SELECT" in {group["type"] for group in groups}
        assert stats.read("groupdesc", f"/{groups[0]['group_id']}") == groups[:1]
    shared.cli("destroy", "fabric", "--yes")


def test_the_client_builds_a_ring_and_reads_it_back(shared: Stack) -> None:
    ring = nx.cycle_graph(["s1", "s2", "s3"])
    nx.set_node_attributes(ring, "bridge", "kind")
    for n in (1, 2):
        ring.add_node(f"h{n}", kind="namespace", tenant="lab", network="lan", ip=f"10.0.0.{n}/24")
        ring.add_edge(f"h{n}", f"s{n}")
    with Client(socket=shared.run_dir / "api.sock") as client:
        assert client.plan(ring).changes
        name = client.apply(ring).topology
        assert (
            "the network delivers the packet from h1:eth0 to the port of h2:eth0"
            in client.trace("h1", "h2", protocol="tcp", port=80).sentence
        )
        assert client.verify(name).holds
        assert len(client.flows(bridge="s1", has=["dl_dst"], sort="packets", limit=3)) == 3
        links = [(link["status"], link["faults"]) for *_, link in client.graph(name).edges(data=True)]
        assert links == [("in-sync", [])] * 5
        assert next(client.events(topology=name)).message
        until_pinged("h1", "10.0.0.2", "the ring carries packets")
        client.destroy(name)
    assert "s1" not in shared.vsctl("list-br")
