"""A topology whose assertions hold, and a way to edit it and ask for the results."""

from vswitchctl.reachability.check import assertion_errors
from vswitchctl.topology.load import load_text

SHOP = """\
name: shop
networks:
  web: {subnets: 10.1.0.0/24, gateway: 10.1.0.1, libvirt: true}
  app: {subnets: 10.3.0.0/24, gateway: 10.3.0.1}
  db: {subnets: 10.2.0.0/24, gateway: 10.2.0.1}
routers:
  edge: {networks: [web, app, db]}
nodes:
  br0: {kind: bridge}
  web1: {kind: namespace, bridge: br0, interfaces: {eth0: {network: web, ip: 10.1.0.9/24}}}
  app1: {kind: namespace, bridge: br0, interfaces: {eth0: {network: app, ip: 10.3.0.9/24}}}
  db1: {kind: namespace, bridge: br0, interfaces: {eth0: {network: db, ip: 10.2.0.9/24, acls: db}}}
acls:
  db:
    - {direction: in, action: allow, from: {network: app}, protocol: tcp, ports: 5432}
expect:
  never:
    - {from: {network: web}, to: {network: db}}
  always:
    - {from: {network: app}, to: {network: db}, protocol: tcp, ports: 5432}
"""

NEVER_LINE, ALWAYS_LINE, RULE_LINE = 18, 20, 15

WITHOUT_ASSERTIONS = SHOP.partition("expect:")[0]


def edited(*replacements: tuple[str, str], text: str = SHOP) -> str:
    for old, new in replacements:
        assert text.count(old) == 1, f"the file has '{old}' {text.count(old)} times"
        text = text.replace(old, new)
    return text


def errors_in(text: str) -> list[str]:
    """Return the errors that `validate` prints."""
    document = load_text(text, "yaml", "shop.yaml")
    return list(map(str, document.errors or assertion_errors(document.require(), document.sources)))
