"""The key `emulate`: its values, where it is refused, and what plans, assertions and traces make of it."""

import json
from types import SimpleNamespace

import networkx as nx
import pytest

from tests.support.scenarios.emulation import emulate_endpoint, emulated
from tests.support.scenarios.fabrics import fabric
from vswitchctl.changes.declared.view import declared_plan
from vswitchctl.cli.plan_text import traffic_lines
from vswitchctl.compiler.wiring import compile_wiring
from vswitchctl.diagnostics.tracing.emulation import predict_way
from vswitchctl.diagnostics.tracing.walk import Choice, Crossing, Egress, Walk
from vswitchctl.drivers.netlink.spared_probes import gateways_of_programs, spared_probes_programs
from vswitchctl.errors import Conflict
from vswitchctl.features.links.plan import refuse_without_netem
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.resources import Facts
from vswitchctl.model.state.shaping import CheckingGateway, Shaping
from vswitchctl.reachability.check import decide_assertions
from vswitchctl.topology import dump_graphml, from_networkx, load_text


def loaded(document):
    return load_text(json.dumps(document))


def two_bridges(**values):
    return fabric([emulated("a", "b", **values)], "ab")


def shapings(document):
    veths = compile_wiring(loaded(document).require(), Facts()).netlink.veths.values()
    return [end.emulate for veth in veths for end in (veth.a, veth.b) if end.emulate]


def test_both_ends_of_a_veth_pair_get_the_values():
    document = two_bridges(rate="1.5mbit", delay="0.02s", jitter="250us", loss="0.5%")
    assert shapings(document) == 2 * [Shaping(1_500_000, 20_000, 250, 5_000_000, 1000, spares_probes=True)]


def test_the_link_of_a_controller_spares_no_frame():
    document = fabric([], "")
    document["nodes"] = {
        name: {"kind": "bridge", "controller": "tcp:127.0.0.1:6653", "network": "web"} for name in "ab"
    }
    document["links"] = [emulated("a", "b", delay="1ms")]
    assert shapings(document) == 2 * [Shaping(None, 1000, 0, 0, 10_000)]


@pytest.mark.parametrize(
    ("values", "message"),
    [
        ({"delay": 5}, "a number with the unit"),
        ({"delay": "61s"}, "at most 60s"),
        ({"loss": 1}, "a percentage"),
        ({"loss": "101%"}, "a percentage"),
        ({"rate": "101gbit"}, "at most 100gbit"),
        ({"delay": "1ms", "jitter": "2ms"}, "cannot exceed the delay"),
        ({"queue": 0}, "from 1 to 100000"),
        ({"dealy": "1ms"}, "did you mean 'delay'"),
    ],
)
def test_a_wrong_value_is_refused(values, message):
    (error,) = loaded(two_bridges(**values)).errors
    assert message in f"{error.message} {error.remedy}"


NIC = {"network": "web", "ip": ["10.1.0.9/24"]}
HOSTS = {f"hv{number}": {"address": f"192.0.2.{number}/24"} for number in (1, 2)}


@pytest.mark.parametrize(
    ("node", "end", "more", "reason"),
    [
        (
            {"kind": "vm", "domain": "x", "interfaces": {"52:54:00:00:00:01": NIC}},
            "x:52:54:00:00:00:01",
            {},
            "TAP device",
        ),
        ({"kind": "uplink", "interface": "eth1", "network": "web"}, "x", {}, "real network device"),
        ({"kind": "bridge", "host": "hv2"}, "x", {"hosts": HOSTS}, "it is a tunnel"),
        ({"kind": "overlay", "encryption": "none"}, "x", {"hosts": HOSTS}, "it is a tunnel"),
        ({"kind": "namespace", "interfaces": {"eth0.5": NIC}}, "x:eth0", {}, "each VLAN interface"),
        (
            {"kind": "namespace", "interfaces": {"eth0": {**NIC, "qos": "slow"}}},
            "x:eth0",
            {"qos": {"slow": {"mechanism": "queue", "max_rate": {"in": "1mbit"}}}},
            "has queues on it",
        ),
    ],
)
def test_a_link_without_a_veth_pair_of_its_own_is_refused(node, end, more, reason):
    document = fabric([], "") | more
    document["nodes"] = {"a": {"kind": "bridge", **({"host": "hv1"} if "hosts" in more else {})}, "x": node}
    tunnel = {"encryption": "none"} if "host" in node else {}
    document["links"] = [{"ends": ["a", end], **tunnel}]
    assert not loaded(document).errors
    document["links"] = [emulated("a", end, rate="1mbit") | tunnel]
    (error,) = loaded(document).errors
    assert reason in error.message


def test_a_patch_link_is_refused():
    document = two_bridges(rate="1mbit")
    document["links"][0]["kind"] = "patch"
    (error,) = loaded(document).errors
    assert "a patch port has no queue" in error.message


def test_only_delay_and_loss_need_netem():
    def check(**values):
        topology = loaded(two_bridges(**values)).require()
        refuse_without_netem(SimpleNamespace(topology=topology, read_has_netem=lambda: False))

    check(rate="1mbit", queue=5, delay="0ms", loss="0%")
    for values in ({"delay": "1us"}, {"loss": "0.001%"}):
        with pytest.raises(Conflict, match="links/a--b: this host's kernel has no netem"):
            check(**values)


def test_a_bare_attribute_has_no_effect_and_its_warning_names_the_key():
    graph = nx.Graph(name="pair")
    graph.add_edge("a", "b", delay="5ms")
    nx.set_node_attributes(graph, "bridge", "kind")
    with pytest.warns(UserWarning, match="'delay' is kept, but does not affect the network; .* 'emulate'"):
        assert from_networkx(graph).links[0].emulate is None
    graph.edges["a", "b"]["emulate"] = {"delay": graph.edges["a", "b"].pop("delay")}
    topology = from_networkx(graph)
    assert topology.links[0].emulate.delay_seconds == 0.005
    assert load_text(dump_graphml(topology), "graphml").require() == topology


@pytest.mark.parametrize(
    ("loss", "is_same"), [("99%", True), ("0.100%", True), ("100%", False), ("100.0%", False)]
)
def test_a_plan_does_not_call_a_total_loss_the_same_traffic(loss, is_same):
    versions = [Stored(loaded(two_bridges(**values)).require(), 1, {}) for values in ({}, {"loss": loss})]
    for before, after in (versions, versions[::-1]):
        lines = traffic_lines(declared_plan(before, after), verbose=False)
        assert ("same traffic" in str(list(lines))) == is_same
    assert bool(loaded(two_bridges(loss=loss)).findings) != is_same


@pytest.mark.parametrize(
    ("trunk", "edge", "status"),
    [("50%", "50%", "holds"), ("100%", "0%", "undecided"), ("0%", "100%", "broken")],
)
def test_an_assertion_does_not_hold_across_a_total_loss(trunk, edge, status):
    document = two_bridges(loss=trunk)
    emulate_endpoint(document, "at-b", loss=edge)
    document["expect"] = {"always": [{"from": {"interface": "at-a:eth0"}, "to": {"interface": "at-b:eth0"}}]}
    (outcome,) = decide_assertions(loaded(document).require()).values()
    assert outcome.status == status


def test_the_bounds_cover_combinations_that_were_not_traced():
    """Two bridges choose between a fast and a slow link, and each traced path has one of each."""
    links = [
        emulated(a, b, **values) | {"number": number}
        for a, b in ("ab", "bc")
        for number, values in enumerate(
            ({"delay": "1ms"}, {"delay": "10ms", "rate": "2mbit", "loss": "10%"}), 1
        )
    ]
    topology = loaded(fabric(links, "")).require()
    ports = {(link.ends[0], link.number): link for link in topology.links}
    names = SimpleNamespace(port_owners={port: port for port in ports}, links=ports, port_peers={})

    def traced(first, second):
        walk = Walk(steps=[SimpleNamespace(bridge=bridge, match="") for bridge in "abc"], before=[-1, 0, 1])
        walk.choices = {0: Choice("a", 2), 1: Choice("b", 2)}
        walk.crossings = {
            1: Crossing(Egress("a", first, 0, 0, ""), "b", 9),
            2: Crossing(Egress("b", second, 1, 0, ""), "c", 9),
        }
        return walk, Egress("c", 9, 2, 0, "")

    source = SimpleNamespace(topology=topology, bridge="a", port=9, end="")
    predicted = predict_way(names, source, "", [traced(1, 2), traced(2, 1)])
    assert (predicted.min_delay, predicted.max_delay) == (0.002, 0.02)
    assert (predicted.min_rate, predicted.max_rate) == (2_000_000, None)
    assert (predicted.min_loss, predicted.max_loss) == (0, 0.19)


@pytest.mark.parametrize(
    ("values", "source", "to", "rate"),
    [
        ({"rate": "5mbit"}, "at-a:eth0", "at-b:eth0", 3_000_000),
        ({"rate": "5mbit"}, "at-b:eth0", "at-a:eth0", 4_000_000),
        ({"rate": "2mbit"}, "at-a:eth0", "at-b:eth0", 2_000_000),
        ({"delay": "1ms"}, "at-a:eth0", "", 3_000_000),
        (None, "at-a:eth0", "at-b:eth0", None),
    ],
)
def test_the_predicted_rate_includes_the_limits_of_the_endpoints(values, source, to, rate):
    document = fabric([emulated("a", "b", **values) if values else {"ends": ["a", "b"]}], "ab")
    document["qos"] = {"slow": {"max_rate": {"out": "3mbit", "in": "4mbit"}}}
    document["nodes"]["at-a"]["interfaces"]["eth0"]["qos"] = "slow"
    topology = loaded(document).require()
    (link,) = (link for link in topology.links if set(link.ends) == {"a", "b"})
    names = SimpleNamespace(port_owners={("a", 1): "link"}, links={"link": link}, port_peers={})
    walk = Walk(steps=[SimpleNamespace(bridge="a", match="")], before=[-1])
    sender = SimpleNamespace(topology=topology, bridge="a", port=9, end=source)
    predicted = predict_way(names, sender, to, [(walk, Egress("a", 1, 0, 0, ""))])
    assert (predicted and (predicted.min_rate, predicted.max_rate)) == (rate and (rate, rate))


def test_only_our_own_filter_is_recognised():
    gateways = (
        CheckingGateway("10.1.0.1", "02:00:00:00:01:01", "02:00:00:00:02:00"),
        CheckingGateway("10.1.0.1", "02:00:00:00:03:01", "02:00:00:00:04:00"),
    )
    (program,) = spared_probes_programs(gateways)
    assert gateways_of_programs([program]) == gateways
    for altered in ([program[8:]], [program + program], [program, program], [b""], [program, b""]):
        assert gateways_of_programs(altered) is None
