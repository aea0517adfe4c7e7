"""Rules that only deny a part of the traffic would close their whole direction, and are refused."""

import pytest

from vswitchctl.topology.load import load_text
from vswitchctl.topology.validate import validate_submitted

MAIL = "{direction: out, action: deny, protocol: tcp, ports: 25}"
OPEN = "{direction: out, action: allow}"
SITE = """\
name: shop
networks:
  web: {subnets: 10.1.0.0/24}
nodes:
  br0: {kind: bridge}
  app: {kind: namespace, bridge: br0, interfaces: {eth0: {network: web, ip: 10.1.0.8/24, acls: [app]}}}
acls:
  app: [{direction: in, action: allow, protocol: tcp, ports: 443}, RULES]
"""
JOINED = SITE.replace(", acls: [app]", "").replace("/24}\n", "/24, libvirt: true, portgroups: PORTS}\n", 1)


def errors(text):
    return [str(error) for error in load_text(text).errors]


@pytest.mark.parametrize("site", [SITE, JOINED.replace("PORTS", "{default: {acls: app}}")])
@pytest.mark.parametrize(
    "rules",
    [
        MAIL,
        MAIL.replace("deny", "reject"),
        "{direction: out, action: deny, to: '::/0'}",
        "{direction: out, action: deny, to: 0.0.0.0/0}",
        MAIL.replace("}", ", stateful: false}"),
        "{direction: out, action: deny, to: 192.168.0.0/16}, {direction: out, action: deny, to: 'fd00::/8'}",
    ],
)
def test_lone_denials_are_refused_and_both_remedies_work(site, rules):
    (error,) = errors(site.replace("RULES", rules))
    assert "would block all outbound traffic" in error
    assert f"add the rule {OPEN} to the end of ACL 'app'" in error
    for last in (OPEN, OPEN.replace("allow", "deny")):
        assert last in error
        assert errors(site.replace("RULES", f"{rules}, {last}")) == []


def test_all_acls_of_an_interface_count():
    site = SITE.replace("RULES", MAIL) + f"  open: [{OPEN}]\n"
    assert errors(site.replace("[app]", "[app, open]")) == []


def test_the_remedy_opens_nothing_for_another_user_of_the_acl():
    other = "  db: {kind: namespace, bridge: br0, interfaces: {eth0: {network: web, acls: [web, app]}}}\n"
    site = SITE.replace("RULES", MAIL).replace("acls:\n", f"{other}acls:\n")
    (error,) = errors(site + "  web: [{direction: out, action: allow, protocol: tcp, ports: 443}]\n")
    assert "nodes.app" in error and "to a further ACL at the end of this list" in error


def test_a_stored_topology_with_lone_denials_only_gets_a_warning():
    topology = load_text(SITE.replace("RULES", f"{MAIL}, {OPEN}")).require()
    topology = topology.model_copy(update={"acls": {**topology.acls, "app": topology.acls["app"][:2]}})
    assert [finding.severity for finding in validate_submitted(topology)] == ["warning"]


def test_a_filtered_port_group_needs_a_default_and_both_remedies_work():
    site = JOINED.replace("RULES", OPEN)
    for groups in ("{db: {acls: app}}", "{db: {acls: app}, defualt: {acls: app}}"):
        (error,) = errors(site.replace("PORTS", groups))
        assert "a VM that names no port group would get none" in error
    for default in ("default: {acls: [app]}", "default: {}"):
        assert f"'{default}'" in error
        assert errors(site.replace("PORTS", f"{{db: {{acls: app}}, {default}}}")) == []
    assert errors(site.replace("PORTS", "{db: {}}")) == []
