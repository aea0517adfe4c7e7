"""A topology file with many VMs, and random edits of such a file."""

import re
from random import Random

HEAD = """\
name: site
hosts: {hv0: {address: 192.0.2.1/24}, hv1: {address: 192.0.2.2/24}, hv2: {address: 192.0.2.3/24}}
tenants: [shop]
networks:
  n0: {subnets: 10.0.0.0/16, gateway: 10.0.0.1, range: 10.0.9.0/24, dhcp: {resolvers: []}}
  n1: {subnets: 10.1.0.0/16, vlan: 7}
  wan: {subnets: 10.9.0.0/24, gateway: 10.9.0.2}
routers:
  edge:
    networks: [n0]
    outside: wan
    floating: {10.9.0.9: vm2}
    routes: [{to: default, via: 10.9.0.1}]
qos: {slow: {max_rate: 10mbit}}
acls:
  web: [{direction: in, action: allow, protocol: tcp, ports: [80]}]
nodes:
  rack:
    kind: lan
    hosts: all
    bridge_prefix: br-
    interface: eno1
    trunk: {n0: 100, wan: 99}
  mesh: {kind: overlay, hosts: all, bridge_prefix: br-, encryption: none}
  br-hv3: {kind: bridge, host: hv0}
"""
"""The bridge br-hv3 has no links, so an endpoint on that bridge is cut off from its network."""


def _endpoint(number: int) -> tuple[str, str]:
    """Return the text of a node and of its link. The notation depends on the number."""
    name, mac, bridge = (
        f"vm{number}",
        f"52:54:00:aa:{number >> 8:02x}:{number & 255:02x}",
        f"br-hv{number % 3}",
    )
    address = f"10.{number % 2}.{1 + number // 200}.{1 + number % 200}/16"
    nic = f"{{network: n{number % 2}, ip: {address}, acls: web}}"
    if number % 5 == 0:
        return (
            f"  {name}:\n    kind: namespace\n    bridge: {bridge}\n    interfaces:\n      eth0: {nic}\n",
            "",
        )
    node = f'  {name}: {{kind: vm, domain: {name}, interfaces: {{"{mac}": {nic}}}}}\n'
    return node, f'  - {{ends: ["{name}:{mac}", {bridge}]}}\n'


def site_text(endpoints: int) -> str:
    nodes, links = zip(*map(_endpoint, range(endpoints)), strict=True)
    return "".join((HEAD, *nodes, "links:\n", *links))


def edit_endpoints(text: str, random: Random) -> str:
    """Add, remove, rename, move or change one endpoint. The result can have errors or warnings."""
    number, other = random.randrange(24), random.randrange(24)
    node, link = _endpoint(number)
    mac = f"52:54:00:aa:00:{other:02x}"
    match random.randrange(7):
        case 0 | 1 if f"vm{number}:" not in text:
            return text.replace("links:\n", f"{node}links:\n{link}")
        case 0:
            return text.replace(node, "").replace(link, "")
        case 1:
            return text.replace(f"vm{number}:", f"VM{other}:")
        case 2:
            return text.replace(f"52:54:00:aa:00:{number:02x}", mac)
    keys = "qos: slow", "qos: none", "mtu: 1480", "mtu: 1400", "trunk: all", f'allowed: {{mac: "{mac}"}}'
    pattern, replacement = random.choice(
        (
            (r"br-hv\d(?!:)", f"br-hv{other % 4}"),
            (r"br-hv\d(?!:)", "br-hv3"),
            (r"\.1\.\d+/16", random.choice((f".1.{other}/16", ".0.1/16", f".2.{other}/24"))),
            (r"ip: [^,]*, ", random.choice(("", "ip: auto, "))),
            (r"network: n\d, ip: [^,]*", f"network: wan, ip: 10.9.0.{random.choice((1, 9, 20))}/24"),
            (r"acls: web", random.choice(keys)),
            (r"domain: \w+", f"domain: vm{other}"),
            (r"ports: \[\d+", f"ports: [{other + 1}"),
            (r"eth0: ", "eth0.7: "),
        )
    )
    matches = list(re.finditer(pattern, text))
    start, end = random.choice(matches).span() if matches else (0, 0)
    return text[:start] + replacement + text[end:]


FRAGMENTS = (
    *("\n", "# note\n", " ", "  ", "'", '"', "{", "}", "[", "- ", "&a ", "---\n", "\r", "\t", "\u2028", "? "),
    *("x-old: |\n", "x-old:\n", "links:\n", "nodes:\n", "    description: |+\n      text\n", "  - |\n"),
)


def edit_lines(text: str, random: Random) -> str:
    """Delete, copy or move a line, or insert a piece of YAML syntax."""
    lines = text.splitlines(keepends=True)
    first, second = (random.randrange(len(lines)) for _ in range(2))
    match random.randrange(5):
        case 0:
            del lines[first]
        case 1:
            lines.insert(second, lines[first])
        case 2:
            lines.insert(first + random.randrange(4), lines.pop(first))
        case _:
            lines.insert(first, random.choice(FRAGMENTS))
    return "".join(lines)
