"""The assertions know that a denial holds for a sender that NAT hides."""

import pytest

from tests.support.samples.asserted_shop import edited, errors_in

SITE = """\
name: site
tenants: [red, blue, site]
networks:
  web: {tenant: red, subnets: 10.1.0.0/24, gateway: 10.1.0.1}
  office: {tenant: red, subnets: 10.2.0.0/24, gateway: 10.2.0.1}
  lab: {tenant: blue, subnets: 10.2.0.0/24, gateway: 10.2.0.1}
  wan: {tenant: site, subnets: 198.51.100.0/24, gateway: 198.51.100.2}
routers:
  web:
    {tenant: red, networks: web, outside: wan, nat: 198.51.100.10, routes: {to: default, via: 198.51.100.1},
     forwards: {port: 8080, to: "shop:80"}}
  office:
    {tenant: red, networks: office, outside: wan, nat: 198.51.100.20,
     routes: {to: default, via: 198.51.100.1}}
  lab:
    {tenant: blue, networks: lab, outside: wan, nat: 198.51.100.30, routes: {to: default, via: 198.51.100.1}}
nodes:
  br0: {kind: bridge}
  up: {kind: uplink, interface: nic, network: wan, bridge: br0}
  shop: {kind: namespace, tenant: red, bridge: br0,
    interfaces: {eth0: {network: web, ip: 10.1.0.11/24, acls: shop}}}
  spare: {kind: namespace, tenant: red, bridge: br0, interfaces: {eth0: {network: web, ip: 10.1.0.12/24}}}
  desk: {kind: namespace, tenant: red, bridge: br0, interfaces: {eth0: {network: office, ip: 10.2.0.11/24}}}
  twin: {kind: namespace, tenant: blue, bridge: br0, interfaces: {eth0: {network: lab, ip: 10.2.0.11/24}}}
"""
ADOPTED = """\
name: site
networks:
  default: {adopted: true, libvirt: default, portgroups: {default: {acls: shop}}}
routers:
  edge: {networks: default, through_host: true, forwards: {port: 8080, to: "default/web:80"}}
nodes:
  br0: {kind: bridge}
"""
DENY = "{direction: in, action: deny, from: {network: office}}"
ALLOW = "{direction: in, action: allow, from: outside}"


def errors(kind, rules, sender="desk:eth0", receiver="shop:eth0", text=SITE):
    ends = f'from: {{interface: "{sender}"}}, to: {{interface: "{receiver}"}}'
    assertion = f"expect: {{{kind}: {{{ends}, protocol: tcp, ports: 80}}}}"
    found = errors_in(f"{text}acls: {{shop: [{', '.join(rules)}]}}\n{assertion}")
    assert all("is broken" in error for error in found), found
    return " ".join(found)


@pytest.mark.parametrize("rules", [[DENY, ALLOW], [ALLOW, DENY]])
def test_a_denial_by_name_holds_wherever_the_rule_for_the_outside_stands(rules):
    assert not errors("never", rules)
    assert f"rule {rules.index(DENY) + 1} of ACL 'shop'" in errors("always", rules)


@pytest.mark.parametrize(
    "rules",
    [
        [ALLOW],
        [ALLOW, "{direction: in, action: deny}"],
        [ALLOW, "{direction: in, action: deny, from: 0.0.0.0/0}"],
        ['{direction: in, action: allow, from: {interface: "desk:eth0"}}', DENY, ALLOW],
    ],
)
def test_the_rule_for_the_outside_admits_a_sender_that_is_not_denied_by_name(rules):
    assert not errors("always", rules)
    assert errors("never", rules)


def test_a_denial_does_not_concern_another_tenant_with_the_same_address():
    assert not errors("always", [DENY, ALLOW], sender="twin:eth0")


def test_the_denial_of_one_target_closes_the_whole_forward():
    shared = edited(('to: "shop:80"', 'to: ["shop:80", "spare:80"]'), text=SITE)
    assert errors("always", [DENY, ALLOW], receiver="spare:eth0", text=shared)
    assert not errors("always", [ALLOW], receiver="spare:eth0", text=shared)


def test_an_adopted_vm_reaches_a_forward_at_the_address_of_its_host():
    vms = {"sender": "default/other", "receiver": "default/web", "text": ADOPTED}
    deny = "{direction: in, action: deny, from: {interface: default/other}}"
    assert errors("never", [ALLOW], **vms)
    assert not errors("never", [deny, ALLOW], **vms)
