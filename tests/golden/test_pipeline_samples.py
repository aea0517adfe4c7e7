"""The samples in `pipeline/` compile to the reviewed flows. GOLDEN=write replaces those."""

import re
from operator import itemgetter
from pathlib import Path

from tests.support.samples.pipeline_document import SAMPLE, assert_reviewed, compiled, lines_of
from vswitchctl.compiler.flows import FlowCompiler
from vswitchctl.model.document.device_names import underlay_bridge
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.switch import Switch
from vswitchctl.pipeline.app import load_apps
from vswitchctl.pipeline.tables import ARP_ND, BOND, LAN_FROM, LAN_TO, TABLES, UNDERLAY

HOSTS, LAN, SERVICE, NAT = (SAMPLE.with_name(f"{name}.yaml") for name in ("hosts", "lan", "service", "nat"))
NAT_TABLES = frozenset(table.id for table in TABLES if table.name.startswith("nat_"))
UNDERLAY_BRIDGE = underlay_bridge("eth1")


def flows_of(
    sample: Path, bridge: str, host: str = "", carried: frozenset[int] = frozenset()
) -> list[tuple[int, str]]:
    return lines_of(compiled(sample, host, carried).flows[bridge].items())


def test_the_samples_compile_to_the_reviewed_flows() -> None:
    underlay = [found for found in flows_of(HOSTS, UNDERLAY_BRIDGE, "hv1") if found[0] == UNDERLAY.id]
    lan = [found for found in flows_of(LAN, "br-1", "hv1") if found[0] in (LAN_FROM.id, LAN_TO.id)]
    nat = [found for found in flows_of(NAT, "br-a") if found[0] in NAT_TABLES]
    switch = Switch("bond", Owner("sample", "nodes/wan"), (), (), (), bond=True)
    bond = [
        found for found in lines_of(FlowCompiler(load_apps()).compile(switch).items()) if found[0] == BOND.id
    ]
    flows = sorted([*flows_of(SAMPLE, "br-a"), *underlay, *lan, *nat, *bond], key=itemgetter(0))
    assert_reviewed("flows", flows)


def test_what_a_port_with_carried_connections_has_more_is_what_the_compiler_makes() -> None:
    usual, carrying = flows_of(SAMPLE, "br-a"), flows_of(SAMPLE, "br-a", carried=frozenset({1}))
    more = [flow for flow in carrying if flow not in usual]
    assert_reviewed("carried", more)
    assert len(usual) + len(more) == len(carrying), "and nothing else changes"


def test_flows_of_a_service_are_what_the_compiler_makes() -> None:
    marked, mac = re.compile(r"reg2=0xff0000|load:0xff->reg2"), "dl_dst=02:7c:62:22:31:01"
    found = [
        (table, line)
        for table, line in flows_of(SERVICE, "br-a")
        if marked.search(line) or (table == ARP_ND.id and mac in line)
    ]
    assert_reviewed("service", found)
