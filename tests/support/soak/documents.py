"""The soak test's model of a topology.

A document is a dictionary in the syntax of the topology file, without bridges, links and uplinks. The key
`bridge` of a node names the node's host, and `standalone` marks a node that was added outside the file.
The key `emulate` of a node is that of its link.
"""

import copy
import ipaddress
import json
from collections.abc import Collection, Sequence

HOSTS = ("hv1", "hv2", "hv3", "hv4")
MEMBERS = HOSTS[:3]
"""A lab makes its first three hosts the members of the database."""

MAIN, SECOND = "site", "aux"
TENANTS = {MAIN: ("red", "blue"), SECOND: ("green",)}
"""The tenants to which random edits add entities, by topology."""

VMS = {f"vm{number}": f"52:54:00:aa:00:{number:02x}" for number in range(1, 6)}
"""The MAC address of each VM. All VMs join the network `pool`."""

OUTSIDE = "198.51.100.1"
"""The address of the router on the physical LAN, which is the next hop of all NAT routers."""

PORTS = (80, 81)
SECTIONS = ("networks", "nodes", "routers", "qos", "groups", "acls")
FIXED = frozenset({"calm-a", "calm-b", "calm", "calm1", "calm2", "calm3", "wan", "span", "ids", "pool"})
"""No edit deletes or renames these entities, because the checks rely on them."""

ASSERTIONS = {
    "never": [{"from": {"network": "calm-b"}, "to": {"interface": "calm3:eth0"}}],
    "always": [{"from": {"network": "calm-a"}, "to": {"tenant": "calm"}}],
}
"""The last line of each file of the main topology. Only the steps in `assertions` try to break them."""

_QOS = {"slow": {"max_pps": {"in": "5000pps", "out": "5000pps"}}}
_FABRIC = {
    MAIN: (
        "  fabric: {kind: overlay, hosts: all, encryption: none}",
        "  rack: {kind: lan, hosts: all, interface: eno1, network: wan}",
    ),
    SECOND: ("  fabric: {kind: overlay, hosts: all, port: 4790, bridge_prefix: aux-, encryption: none}",),
}


def namespace(tenant: str, host: str, network: str, ip: str = "auto", **policy) -> dict:
    interface = {"network": network, "ip": [ip], **policy}
    return {"kind": "namespace", "tenant": tenant, "bridge": host, "interfaces": {"eth0": interface}}


def first_document(name: str, has_libvirt: bool = True) -> dict:
    """Return the first document of a topology. Both topologies have an ACL on hv1, and share subnets."""
    document = {"name": name, "hosts": list(HOSTS), **{section: {} for section in SECTIONS}, "qos": _QOS}
    return repair(document | (_main_sections(has_libvirt) if name == MAIN else _second_sections()))


def _main_sections(has_libvirt: bool) -> dict:
    sensor = {
        "kind": "namespace",
        "tenant": "red",
        "bridge": "hv3",
        "interfaces": {"eth0": {"network": "span"}},
    }
    return {
        "networks": {
            "wan": {"tenant": "world", "subnets": ["198.51.100.0/24"], "gateway": ["198.51.100.2"]},
            "calm-a": {"tenant": "calm", "subnets": ["10.1.0.0/24"]},
            "calm-b": {"tenant": "calm", "subnets": ["10.2.0.0/24"]},
            "span": {"tenant": "red"},
            "pool": {
                "tenant": "red",
                "subnets": ["10.9.0.0/24"],
                "dhcp": {"resolvers": ["host"]},
                **({"libvirt": True} if has_libvirt else {}),
            },
            "red-1": {"tenant": "red", "subnets": ["10.1.0.0/24"]},
            "blue-1": {"tenant": "blue", "subnets": ["10.1.0.0/24"]},
        },
        "acls": {"calm": [{"direction": "in", "action": "allow", "from": {"network": "calm-a"}}]},
        "routers": {
            "calm": {"tenant": "calm", "networks": ["calm-a", "calm-b"]},
            "red-r": {"tenant": "red", "networks": ["red-1", "pool"], "nat": "198.51.100.10"},
        },
        "nodes": {
            "calm1": namespace("calm", "hv1", "calm-a", "10.1.0.11/24"),
            "calm2": namespace("calm", "hv2", "calm-b", "10.2.0.12/24", acls=["calm"]),
            "calm3": namespace("calm", "hv1", "calm-a", "10.1.0.13/24", acls=["calm"]),
            "ids": sensor,
            "r0": namespace("red", "hv1", "pool"),
            "r1": namespace("red", "hv2", "red-1"),
            "b0": namespace("blue", "hv2", "blue-1", "10.1.0.11/24"),
            "b1": {**namespace("blue", "hv3", "blue-1"), "movable": True},
        },
    }


def _second_sections() -> dict:
    return {
        "networks": {"green-1": {"tenant": "green", "subnets": ["10.1.0.0/24"]}},
        "acls": {"green-acl0": [{"direction": "in", "action": "allow", "protocol": "icmp"}]},
        "nodes": {
            f"g{number}": namespace("green", host, "green-1", acls=["green-acl0"])
            for number, host in enumerate(HOSTS[:2])
        },
    }


def interfaces(document: dict) -> dict[str, dict]:
    return {
        f"{name}:{device}": interface
        for name, node in document["nodes"].items()
        for device, interface in node["interfaces"].items()
    }


def prefix(network: dict) -> str:
    """Return the first three octets of a network's IPv4 subnet."""
    return network["subnets"][0].rpartition(".")[0]


def assigned_addresses(document: dict) -> dict[str, list[str]]:
    return document["networks"].get("pool", {}).get("addresses", {})


def records_of(network: dict) -> dict[str, list[str]]:
    return network["dhcp"].get("records", {}) if isinstance(network.get("dhcp"), dict) else {}


def set_records(network: dict, records: dict[str, list[str]]) -> None:
    network["dhcp"] = {"resolvers": ["host"]} | ({"records": records} if records else {})


def repair(document: dict) -> dict:
    """Return a copy without dangling references, and with the keys that follow from other keys."""
    document = copy.deepcopy(document)
    _repair_nodes(document)
    _repair_routers(document)
    _repair_networks(document)
    _repair_assigned_addresses(document)
    _repair_records(document)
    _repair_policies(document)
    return tidy(document)


def _repair_nodes(document: dict) -> None:
    networks = document["networks"]
    document["nodes"] = {
        name: node
        for name, node in document["nodes"].items()
        if all(interface["network"] in networks for interface in node["interfaces"].values())
    }
    for node in document["nodes"].values():
        if node["bridge"] not in document["hosts"]:
            node["bridge"] = document["hosts"][0]
    for interface in interfaces(document).values():
        if interface.get("ip", ["auto"]) != ["auto"]:
            last_octet_and_length = interface["ip"][0].rpartition(".")[2]
            interface["ip"] = [f"{prefix(networks[interface['network']])}.{last_octet_and_length}"]


def _repair_routers(document: dict) -> None:
    for name, router in list(document["routers"].items()):
        networks = router["networks"] = [one for one in router["networks"] if one in document["networks"]]
        targets = {end for end, one in interfaces(document).items() if one["network"] in networks}
        targets |= {f"pool/{vm}" for vm in VMS if "pool" in networks}
        router["floating"] = {ip: to for ip, to in router.get("floating", {}).items() if to in targets}
        for forward in router.get("forwards", ()):
            forward["to"] = [to for to in forward["to"] if to.rpartition(":")[0] in targets]
        router["forwards"] = [one for one in router.get("forwards", ()) if one["to"] and router.get("nat")]
        has_nat = router.get("nat") or router["floating"]
        router["outside"] = "wan" if has_nat else None
        router["routes"] = [{"to": "0.0.0.0/0", "via": OUTSIDE}] if has_nat else []
        if not networks:
            del document["routers"][name]


def _repair_networks(document: dict) -> None:
    routed = {name for router in document["routers"].values() for name in router["networks"]}
    for name, network in document["networks"].items():
        network["mtu"] = 1450
        if name not in ("wan", "span"):
            gateways = [str(ipaddress.ip_network(subnet)[1]) for subnet in network["subnets"]]
            network["gateway"] = gateways if name in routed else []
            # The range overlaps the fixed addresses of the generator, so that both compete.
            network["range"] = [f"{prefix(network)}.20-{prefix(network)}.43"]


def _repair_assigned_addresses(document: dict) -> None:
    """Move the addresses into the pool's subnet, and drop those of declared VMs and those that are taken."""
    pool = document["networks"].get("pool", {})
    taken = {one["ip"][0] for one in interfaces(document).values() if one["network"] == "pool"}
    for vm, (written,) in list(assigned_addresses(document).items()):
        address = f"{prefix(pool)}.{written.rpartition('.')[2]}"
        pool["addresses"][vm] = [address]
        if f"d-{vm}" in document["nodes"] or f"{address}/24" in taken:
            del pool["addresses"][vm]
        taken.add(f"{address}/24")


def _repair_records(document: dict) -> None:
    for name, network in document["networks"].items():
        ends = {end for end, interface in interfaces(document).items() if interface["network"] == name}
        if records := records_of(network):
            kept = {
                key: [to for to in targets if ":" not in to or to in ends] for key, targets in records.items()
            }
            set_records(network, without_empty_values(kept))


def _repair_policies(document: dict) -> None:
    ends = {*interfaces(document), *(f"pool/{vm}" for vm in VMS)}
    for group in document["groups"].values():
        group["members"] = [member for member in group.get("members", ()) if member in ends]
    document["groups"] = {
        name: group
        for name, group in document["groups"].items()
        if group["members"] or group.get("addresses")
    }
    known = {"network": document["networks"], "group": document["groups"], "interface": ends}

    def has_known_peer(rule):
        peer = rule.get("from") or rule.get("to") or {}
        return all(key not in known or value in known[key] for key, value in peer.items())

    kept_rules = {name: list(filter(has_known_peer, rules)) for name, rules in document["acls"].items()}
    document["acls"] = {name: rules for name, rules in kept_rules.items() if rules}
    portgroups = document["networks"].get("pool", {}).get("portgroups", {})
    for policy in (*interfaces(document).values(), *portgroups.values()):
        policy["acls"] = [acl for acl in policy.get("acls", ()) if acl in document["acls"]]


def tidy(document: dict) -> dict:
    """Return a copy of a document whose entities have no empty values, as the API returns them."""
    entities = {
        section: {name: without_empty_values(entity) for name, entity in document[section].items()}
        for section in SECTIONS
    }
    return {"name": document["name"], "hosts": list(document["hosts"]), **entities}


def without_empty_values(value):
    if isinstance(value, list):
        return [without_empty_values(item) for item in value]
    if not isinstance(value, dict):
        return value
    cleaned = {key: without_empty_values(item) for key, item in value.items()}
    return {key: item for key, item in cleaned.items() if item not in (None, [], {}, "", False)}


def bridge_name(topology: str, host: str) -> str:
    return f"{'br' if topology == MAIN else 'aux'}-{host}"


def file_node(topology: str, node: dict) -> dict:
    """Return a node as a file declares it."""
    declared = {key: value for key, value in node.items() if key != "standalone"}
    return declared | {"bridge": bridge_name(topology, node["bridge"])}


def take_link(name: str, node: dict) -> dict:
    """Remove the keys of its link from a result of `file_node`, and return the link."""
    link = {"ends": [f"{name}:eth0", node.pop("bridge")]}
    return link | {"emulate": node.pop("emulate")} if "emulate" in node else link


def file_nodes(document: dict) -> dict[str, dict]:
    return {name: node for name, node in document["nodes"].items() if not node.get("standalone")}


def render(document: dict, commented: Collection[str] = ()) -> tuple[str, dict[str, int]]:
    """Return the text of the file and the line of each entity. A comment precedes the `commented` names."""
    name = document["name"]
    tenants = {*TENANTS[name], *(network["tenant"] for network in document["networks"].values())}
    lines = [f"name: {name}", f"tenants: {json.dumps(sorted(tenants))}", "hosts:"]
    lines += [f"  {host}: {{address: 192.0.2.{host[2:]}/24, underlay: eth1}}" for host in document["hosts"]]
    places = {}
    links = []
    for section in SECTIONS:
        entities = document[section]
        if section == "nodes":
            entities = {key: file_node(name, node) for key, node in file_nodes(document).items()}
            links = [take_link(key, node) for key, node in entities.items() if "emulate" in node]
            lines += ["nodes:", *_FABRIC[name]]
        elif entities:
            lines.append(f"{section}:")
        for key, entity in entities.items():
            if key in commented:
                lines.append("  # This comment moves the following lines.")
            places[f"{section}/{key}"] = len(lines) + 1
            if section == "acls":
                lines += [f"  {key}:", *(f"    - {json.dumps(rule)}" for rule in entity)]
            else:
                lines.append(f"  {key}: {json.dumps(entity)}")
    lines += [f"links: {json.dumps(links)}"] if links else []
    lines += [f"expect: {json.dumps(ASSERTIONS)}"] if name == MAIN else []
    return "\n".join(lines) + "\n", places


def from_api(topology: dict) -> dict:
    """Convert a stored topology to a document."""
    topology = copy.deepcopy(topology)
    document = {"name": topology["name"], "hosts": topology["hosts"]}
    document |= {section: topology.get(section, {}) for section in SECTIONS}
    nodes = {name: node for name, node in document["nodes"].items() if node["kind"] in ("namespace", "vm")}
    for link in topology.get("links", ()):
        for end, bridge in (link["ends"], link["ends"][::-1]):
            if ":" in end:
                nodes[end.partition(":")[0]]["bridge"] = bridge.rpartition("-")[2]
                nodes[end.partition(":")[0]]["emulate"] = link.get("emulate")
    document |= {"nodes": nodes, "qos": {name: _QOS[name] for name in document["qos"]}}
    for interface in interfaces(document).values():
        if (chosen := interface.pop("chosen", None)) is not None:
            interface["ip"] = [ip for ip in interface.get("ip", ()) if ip not in chosen] + ["auto"]
    for network in document["networks"].values():
        if "dhcp" in network:
            set_records(network, records_of(network))
    return tidy(document)


def differences(expected, found) -> Sequence[str]:
    """Describe how two documents differ. The spelling of a value and the order of keys do not count."""
    return _differences(_normalized(expected), _normalized(found), "")


def _normalized(value):
    if isinstance(value, dict):
        return {key: _normalized(item) for key, item in value.items() if (key, item) != ("protocol", "any")}
    return [_normalized(item) for item in value] if isinstance(value, list) else str(value).lower()


def _differences(expected, found, path: str) -> list[str]:
    if isinstance(expected, dict) and isinstance(found, dict):
        return [
            line
            for key in expected | found
            for line in _differences(expected.get(key), found.get(key), f"{path}/{key}")
        ]
    return [] if expected == found else [f"{path}: {json.dumps(found)} instead of {json.dumps(expected)}"]
