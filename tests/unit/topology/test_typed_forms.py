"""A file that is typed in a plausible but wrong form gets one error, whose remedy helps."""

import re
from pathlib import Path

import pytest

from vswitchctl.topology.formats.graph_import.conversion import import_graph
from vswitchctl.topology.load import load_text

SITE = """
name: typed
networks:
  web: {subnets: 10.1.0.0/24, dhcp: {DHCP}, NETWORK}
nodes:
  br0: {kind: bridge}
  h1: {kind: namespace, bridge: br0, NODE
    interfaces: {eth0: {network: web, ip: 10.1.0.11/24, acls: web, NIC}}}
acls:
  web: [{direction: in, action: allow, protocol: tcp, RULE}]
"""


CONTROLLED = """
name: typed
networks: {web: {}}
nodes: {sw: {kind: bridge, network: web, controller: "tcp:127.0.0.1:6653", SWITCH}}
"""


def typed(place: str, text: str) -> str:
    template = CONTROLLED if place == "SWITCH" else SITE
    return re.sub(
        r"\b(DHCP|NETWORK|SWITCH|NIC|NODE|RULE)\b", lambda slot: text * (slot[0] == place), template
    )


def errors(text: str) -> list[tuple[str, str]]:
    findings = load_text(text).findings
    return [(finding.message, finding.remedy) for finding in findings if finding.severity == "error"]


@pytest.mark.parametrize(
    ("place", "text", "form"),
    [
        ("SWITCH", "protocols: OpenFlow10,OpenFlow13", "protocols: [OpenFlow10, OpenFlow13]"),
        ("RULE", "ports: 22,80, 8000-8100", "ports: [22, 80, 8000-8100]"),
        ("DHCP", "resolvers: 192.0.2.53, 192.0.2.54", "resolvers: [192.0.2.53, 192.0.2.54]"),
        ("DHCP", "records: {api: 10.1.0.5, 10.1.0.6}", "api: [10.1.0.5, 10.1.0.6]"),
        ("DHCP", "options: {44: 10.1.0.5,10.1.0.6}", '44: "10.1.0.5, 10.1.0.6"'),
        ("NETWORK", "description: shop, blog and wiki", 'description: "shop, blog and wiki"'),
    ],
)
def test_a_value_that_a_comma_splits_is_shown_in_a_form_that_works(place: str, text: str, form: str) -> None:
    ((message, remedy),) = errors(typed(place, text))
    assert "a comma ends the value" in message
    assert remedy == f"write {form}"
    mended = re.sub(rf"{form.partition(':')[0]}: [^}}]*", form, text)
    assert errors(typed(place, mended)) == []


@pytest.mark.parametrize(
    ("place", "text", "advice"),
    [
        ("NETWORK", "vlan: 10,20", "takes only one value"),
        ("RULE", 'ports: "22,80"', "[22, 80]"),
        ("RULE", "ports: {22, 80}", "write [22, 80]"),
        ("NETWORK", "gateway: {10.1.0.1, 10.1.0.2}", "write [10.1.0.1, 10.1.0.2]"),
        ("DHCP", "resolvers: [dns.example]", "the server's IP address"),
        ("NIC", "allowed: [10.1.0.100]", "allowed: [{ip: 10.1.0.100}]"),
        ("DHCP", "routes: [10.9.0.0/16]", "with keys such as to, via"),
        ("NODE", "network: web,", "interfaces: {eth0: {network: web}}"),
        ("NODE", "ip: 10.1.0.11/24,", "interfaces: {eth0: {network: web, ip: ...}}"),
        ("DHCP", 'records: {api: "10.1.0.5 h1"}', "as a list: [10.1.0.5, h1]"),
        ("DHCP", 'records: {ldap: "0 100 389 dc.example.org"}', "SRV, MX and TXT"),
        ("DHCP", 'records: {mail: "v=spf1 ip4:192.0.2.0/24 -all"}', "SRV, MX and TXT"),
        ("DHCP", 'records: {proof: "token=abc"}', "SRV, MX and TXT"),
    ],
)
def test_the_only_error_has_a_remedy_that_fits(place: str, text: str, advice: str) -> None:
    ((_, remedy),) = errors(typed(place, text))
    assert advice in remedy


def test_names_without_values_stay_valid_in_braces() -> None:
    assert errors("name: typed\ntenants: {red, blue}\nx-notes: {ports: 22,80}\n") == []


@pytest.mark.parametrize(
    ("kind", "notes"),
    [
        (
            "LINUX",
            ["1 node with the unknown kind 'LINUX' became a bridge; for an end host, write 'kind: linux'"],
        ),
        ("nokia_srlinux", []),
        ("linux", []),
    ],
)
def test_an_unknown_kind_of_containerlab_gets_a_note(tmp_path: Path, kind: str, notes: list[str]) -> None:
    file = tmp_path / "lab.clab.yml"
    file.write_text(
        f"name: lab\ntopology:\n  nodes: {{a: {{kind: {kind}}}, b: {{kind: bridge}}}}\n"
        '  links: [{endpoints: ["a:eth1", "b:eth1"]}]\n'
    )
    assert [note for note in import_graph(file).notes if "kind" in note] == notes
