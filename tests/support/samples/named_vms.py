"""A topology that names VMs as NETWORK/DOMAIN, and members that match those names."""

from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.joined_nics import JoinedNic
from vswitchctl.topology.joined_nics import with_joined_nics
from vswitchctl.topology.load import load_text

NAMED = """\
name: shop
tenants: {shop: {}, other: {}}
networks:
  web: {tenant: shop, subnets: [10.1.0.0/24], gateway: 10.1.0.1, libvirt: true, portgroups: {app: {}}}
  lab: {tenant: shop, subnets: [10.2.0.0/24], libvirt: true}
  theirs: {tenant: other, subnets: [10.3.0.0/24], libvirt: true}
  wan: {tenant: shop, subnets: [198.51.100.0/24], gateway: 198.51.100.2}
groups:
  frontends: {members: [web/web1]}
acls:
  db:
    - {direction: in, action: allow, protocol: tcp, ports: [5432], from: {group: frontends}}
    - {direction: in, action: allow, protocol: tcp, ports: [6379], from: {portgroup: web/app}}
routers:
  edge:
    tenant: shop
    networks: [web]
    outside: wan
    routes: [{to: default, via: 198.51.100.1}]
    nat: 198.51.100.10
    floating: {198.51.100.11: web/web1}
    forwards: [{port: 8080, to: "web/web1:80"}]
nodes:
  br0: {kind: bridge}
  wan0: {kind: uplink, interface: wan0, network: wan}
  db: {kind: namespace, tenant: shop, interfaces: {eth0: {network: web, ip: 10.1.0.5/24, acls: db}}}
  client: {kind: namespace, tenant: shop, interfaces: {eth0: {network: web, ip: 10.1.0.9/24}}}
links:
  - {ends: [wan0, br0]}
  - {ends: ["db:eth0", br0]}
  - {ends: ["client:eth0", br0]}
"""


def member(number: int, name: str, network: str = "web", portgroup: str = "", host: str = "hv1") -> JoinedNic:
    """Return the only NIC of a domain. A domain with a lower number joined earlier."""
    subnet = {"web": 1, "lab": 2, "theirs": 3}[network]
    return JoinedNic(
        host=host,
        topology="shop",
        network=network,
        portgroup=portgroup,
        domain=f"00000000-0000-4000-8000-{number:012}",
        name=name,
        mac=f"52:54:00:aa:00:{number:02}",
        problem="",
        ip=f"10.{subnet}.0.{100 + number}/24",
        zone=60000 + number,
        meter=number,
        since=number,
    )


def edited_text(*edits: tuple[str, str]) -> str:
    """Return NAMED after each old text is replaced by its new text."""
    text = NAMED
    for old, new in edits:
        assert old in text, old
        text = text.replace(old, new)
    return text


def named(*members: JoinedNic, text: str = NAMED) -> Stored:
    """Return the stored topology of the file shop.yaml with these members."""
    document = load_text(text, "yaml", "shop.yaml")
    return with_joined_nics(Stored(document.require(), 1, {}, document.sources), members)
