"""PIPELINE.md shows what the code makes: its tables, and its dumps line by line."""

import re
from operator import itemgetter
from pathlib import Path

from tests.support.samples.pipeline_document import DOCUMENT, SAMPLE, compiled, lines_of
from vswitchctl.compiler.flows import FlowCompiler
from vswitchctl.model.document.device_names import underlay_bridge
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.switch import Switch
from vswitchctl.pipeline.app import load_apps
from vswitchctl.pipeline.registers import REGISTERS
from vswitchctl.pipeline.tables import ARP_ND, BOND, BY_ID, LAN_FROM, LAN_TO, TABLES, UNDERLAY

HOSTS, LAN, SERVICE, NAT = (SAMPLE.with_name(f"{name}.yaml") for name in ("hosts", "lan", "service", "nat"))
NAT_TABLES = frozenset(table.id for table in TABLES if table.name.startswith("nat_"))
UNDERLAY_BRIDGE = underlay_bridge("eth1")


def flows_of(
    sample: Path, bridge: str, host: str = "", carried: frozenset[int] = frozenset()
) -> list[tuple[int, str]]:
    return lines_of(compiled(sample, host, carried).flows[bridge].items())


def test_every_dump_is_what_the_compiler_makes() -> None:
    blocks = re.findall(r"```flows\n(.*?)```", DOCUMENT.read_text(), re.S)
    underlay = [found for found in flows_of(HOSTS, UNDERLAY_BRIDGE, "hv1") if found[0] == UNDERLAY.id]
    lan = [found for found in flows_of(LAN, "br-1", "hv1") if found[0] in (LAN_FROM.id, LAN_TO.id)]
    nat = [found for found in flows_of(NAT, "br-a") if found[0] in NAT_TABLES]
    switch = Switch("bond", Owner("sample", "nodes/wan"), (), (), (), bond=True)
    bond = [
        found for found in lines_of(FlowCompiler(load_apps()).compile(switch).items()) if found[0] == BOND.id
    ]
    flows = sorted([*flows_of(SAMPLE, "br-a"), *underlay, *lan, *nat, *bond], key=itemgetter(0))
    assert [line for block in blocks for line in block.splitlines()] == [line for _, line in flows]


def test_what_a_port_with_carried_connections_has_more_is_what_the_compiler_makes() -> None:
    usual, carrying = flows_of(SAMPLE, "br-a"), flows_of(SAMPLE, "br-a", carried=frozenset({1}))
    more = [f"{BY_ID[table].name}: {line}" for table, line in carrying if (table, line) not in usual]
    (block,) = re.findall(r"```carried\n(.*?)```", DOCUMENT.read_text(), re.S)
    assert block.splitlines() == more
    assert len(usual) + len(more) == len(carrying), "and nothing else changes"


def test_flows_of_a_service_are_what_the_compiler_makes() -> None:
    marked, mac = re.compile(r"reg2=0xff0000|load:0xff->reg2"), "dl_dst=02:7c:62:22:31:01"
    found = [
        f"{BY_ID[table].name}: {line}"
        for table, line in flows_of(SERVICE, "br-a")
        if marked.search(line) or (table == ARP_ND.id and mac in line)
    ]
    (block,) = re.findall(r"```service\n(.*?)```", DOCUMENT.read_text(), re.S)
    assert block.splitlines() == found


def test_every_table_has_its_section_in_order() -> None:
    sections = re.findall(r"^## (\d+): (\w+)$", DOCUMENT.read_text(), re.M)
    assert sections == [(str(table.id), table.name) for table in TABLES]


def test_every_line_is_explained() -> None:
    for section in DOCUMENT.read_text().split("\n## ")[1:]:
        block = re.search(r"```(?:flows|carried|learned|service)\n(.*?)```(.*)", section, re.S)
        if block is not None:
            assert len(re.findall(r"^\d+\. ", block[2], re.M)) == len(block[1].splitlines()), section


def test_every_register_is_named() -> None:
    for name in REGISTERS:
        assert f"`{name}`" in DOCUMENT.read_text()


def test_the_samples_are_the_topologies_shown() -> None:
    for sample in (SAMPLE, HOSTS, LAN, SERVICE, NAT):
        assert sample.read_text() in DOCUMENT.read_text()
