"""A small topology with ACLs, DHCP and NAT, and edited versions of it for tests of plans."""

from vswitchctl.model.state.intent import Stored
from vswitchctl.topology.load import load_text

SHOP = """\
name: shop
tenants: {shop: {}}
networks:
  lan: {tenant: shop, subnets: [10.1.0.0/24], gateway: 10.1.0.1, libvirt: true, dhcp: true}
  wan: {tenant: shop, subnets: [198.51.100.0/24], gateway: 198.51.100.3}
qos:
  gold: {max_rate: 1gbit, dscp: ef}
acls:
  postgres:
    - {direction: in, action: allow, protocol: tcp, ports: [5432]}
  web:
    - {direction: in, action: deny, protocol: tcp, ports: [22]}
    - {direction: in, action: allow, protocol: tcp, ports: [80, 443]}
nodes:
  br0: {kind: bridge}
  web1: {kind: namespace, tenant: shop, interfaces: {eth0: {network: lan, ip: 10.1.0.11/24, acls: web}}}
  db1: {kind: namespace, tenant: shop, interfaces: {eth0: {network: lan, ip: 10.1.0.12/24, acls: postgres}}}
  up: {kind: uplink, interface: eno1, network: wan}
links:
  - {ends: ["web1:eth0", br0]}
  - {ends: ["db1:eth0", br0]}
  - {ends: [up, br0]}
routers:
  edge:
    tenant: shop
    networks: [lan]
    outside: wan
    nat: 198.51.100.10
    routes: [{to: default, via: 198.51.100.1}]
    floating: {198.51.100.11: web1}
    forwards:
      - {port: 8080, to: "web1:80"}
      - {port: 15432, to: "db1:5432"}
"""


def stored(text: str, file: str = "shop.yaml") -> Stored:
    """Return the topology of a valid file, as the intent database would store it."""
    document = load_text(text, "yaml", file)
    return Stored(document.require(), 1, {}, document.sources)


def edited(*edits: tuple[str, str]) -> Stored:
    """Return SHOP as the file new.yaml, after each old text is replaced by its new text."""
    text = SHOP
    for old, new in edits:
        assert old in text, old
        text = text.replace(old, new)
    return stored(text, "new.yaml")
