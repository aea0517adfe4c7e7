"""Topology files that use the short forms."""

SHORT_SITE = """\
name: site
hosts: [hv1, hv2, hv3]
tenants: [shop]
networks:
  web: {subnets: 10.1.0.0/24}
groups:
  clients:
    members: ["web1:eth0"]
acls:
  web:
    - {direction: in, action: allow, protocol: tcp, from: {group: clients}}
    - {direction: out, action: allow}
nodes:
  rack:
    kind: lan
    hosts: all
    interface: eno1
    trunk: {web: 101}
  web1:
    kind: namespace
    bridge: br-hv1
    interfaces: {eth0: {network: web, ip: 10.1.0.11/24}}
  web2:
    kind: namespace
    interfaces:
      eth0:
        network: web
        ip: 10.1.0.12/24
        acls: web
        bridge: br-hv2
"""
"""The ACLs come before the nodes, so an edit of an ACL moves the lines of the short forms."""


def line_of(text: str, part: str) -> int:
    """Return the number of the line in which `part` first occurs."""
    return text[: text.index(part)].count("\n") + 1
