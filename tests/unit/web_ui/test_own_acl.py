"""The choice "Allow it only at" declares a joined VM, which must open and close nothing else."""

import pytest
import yaml

from tests.support.web_ui_modules import run_program
from vswitchctl.model.document.topology import Topology

pytestmark = pytest.mark.ci  # The test needs the npm packages of the web UI.

PROGRAM = """
import { allowTraffic } from "./vswitchctl/web_ui/src/forms/allow";
import { Form } from "./vswitchctl/web_ui/src/forms/form";
const { subject, packet } = JSON.parse(require("node:fs").readFileSync(0, "utf8"));
const form = new Form(subject, { own: "on" }, {});
const edits = allowTraffic(packet)(form);
console.log(JSON.stringify({ edits, warnings: form.warnings }));
"""
SITE = """\
name: shop
tenants: {shop: {}}
networks:
  web: {tenant: shop, subnets: 10.1.0.0/24, libvirt: true, portgroups: {default: {acls: web}}}
nodes:
  br0: {kind: bridge}
acls:
  web:
    - {direction: in, action: deny, from: 203.0.113.0/24}
    - {direction: in, action: allow, protocol: icmp}
"""
MAC = "52:54:00:00:00:01"
NIC = {
    "name": f"web1:{MAC}",
    "node": "web1",
    "domain": "web1",
    "mac": MAC,
    "network": "web",
    "portgroup": "default",
    "linked_to": "br0",
    "addresses": ["10.1.0.9/24"],
    "acls": ["web"],
}
PACKET = {
    "interface": NIC["name"],
    "direction": "in",
    "acl": "",
    "rule": 0,
    "protocol": "tcp",
    "port": "22",
    "peerInterface": "",
    "peerAddress": "10.1.0.2",
}


def allow(text, tmp_path):
    """Return the value of each edit by its path, and the warnings."""
    written = yaml.safe_load(text)
    topology = Topology.model_validate(written).model_dump(mode="json", exclude_defaults=True)
    users = [{"kind": "portgroup", "name": "web/default", "acls": ["web"]}]
    subject = {
        "topology": topology,
        "seen": topology,
        "written": written,
        "users": users,
        "interfaces": [NIC],
    }
    result = run_program(PROGRAM, {"subject": subject, "packet": PACKET}, tmp_path)
    edits = {".".join(edit["path"]): edit.get("value") for edit in result["edits"]}
    return edits, " ".join(result["warnings"])


@pytest.mark.parametrize(
    ("addition", "user"),
    [
        ("  db: [{direction: in, action: deny, from: {portgroup: web/default}}]", "ACL db"),
        ("  db: [{direction: out, action: allow, to: {portgroup: web/default}}]", "ACL db"),
        ("expect: {never: [{from: outside, to: {portgroup: web/default}}]}", "an assertion"),
        ("expect: {always: [{from: {portgroup: web/default}, to: outside}]}", "an assertion"),
    ],
)
def test_a_vm_stays_in_a_port_group_that_a_rule_or_an_assertion_names(addition, user, tmp_path) -> None:
    edits, warnings = allow(SITE + addition, tmp_path)
    assert list(edits) == ["acls.web"]
    assert f"port group web/default, which is named by {user}" in warnings


def test_the_shared_denials_come_first_if_none_of_them_has_blocked_the_packet(tmp_path) -> None:
    edits, _ = allow(SITE, tmp_path)
    assert edits["nodes.web1"]["interfaces"][MAC]["acls"] == ["web", "web1-own"]


@pytest.mark.parametrize("entry", ["web1", f"web1:{MAC}"])
def test_a_fixed_address_moves_to_the_declared_interface(entry, tmp_path) -> None:
    addresses = f"addresses: {{'{entry}': 10.1.0.9, web2: 10.1.0.8}}"
    edits, _ = allow(SITE.replace("libvirt: true", f"libvirt: true, {addresses}"), tmp_path)
    assert set(edits) == {"acls.web1-own", "nodes.web1", f"networks.web.addresses.{entry}"}
    assert edits["nodes.web1"]["interfaces"][MAC]["ip"] == NIC["addresses"]
