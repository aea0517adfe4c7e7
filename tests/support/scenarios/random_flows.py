"""Random graphs of bridges with a controller, and random flows and groups for them."""

from random import Random

import networkx as nx

SIZE = 5
PORTS = range(1, 4)
"""The UDP ports of the packets, which the flows match and rewrite."""
TABLES = (0, 1, 60, 200)
SELECT_GROUP = 4


def mac(host: int) -> str:
    return f"02:00:00:00:00:{host + 1:02x}"


def address(host: int) -> str:
    return f"10.0.0.{host + 1}"


def topology(graph: nx.Graph, controller: str) -> dict:
    """Give each bridge a host on port 1. Its further ports follow the order of the edges."""
    nodes: dict[str, dict] = {}
    for number in graph:
        interface = {"network": "lan", "ip": f"{address(number)}/24", "mac": mac(number)}
        nodes[f"h{number}"] = {"kind": "namespace", "interfaces": {"eth0": interface}}
        nodes[f"s{number}"] = {
            "kind": "bridge",
            "network": "lan",
            "controller": controller,
            "dpid": number + 1,
        }
    links = [{"ends": [f"h{number}:eth0", f"s{number}"]} for number in graph]
    links += [{"ends": [f"s{a}", f"s{b}"]} for a, b in graph.edges]
    networks = {"lan": {"subnets": ["10.0.0.0/24"]}}
    return {"name": "sdn", "tenants": ["lab"], "networks": networks, "nodes": nodes, "links": links}


def random_graph(random: Random) -> nx.Graph:
    graph = nx.Graph((number, random.randrange(number)) for number in range(1, SIZE))
    graph.add_edges_from(random.sample(sorted(nx.non_edges(graph)), 2))
    return graph


def _rewrite(random: Random) -> str:
    host = random.randrange(SIZE)
    return random.choice(
        (
            f"set_field:{mac(host)}->eth_dst",
            f"set_field:{address(host)}->ip_dst",
            f"set_field:{address(host + 8)}->ip_src",
            f"set_field:{random.choice(PORTS)}->udp_dst",
            "set_field:4->ip_dscp",
        )
    )


def _send(random: Random, ports: int) -> str:
    output = f"output:{random.randint(1, ports)}"
    output = random.choice([output] * 8 + ["output:1", "output:99", "in_port"])
    return f"{_rewrite(random)},{output}" if random.random() < 0.25 else output


def random_groups(random: Random, ports: int) -> list[str]:
    def buckets() -> str:
        return f"bucket=actions={_send(random, ports)},bucket=actions={_send(random, ports)}"

    watched = [
        f"bucket=watch_port:{port},output:{port}" for port in (99, *random.sample(range(1, ports + 1), 2))
    ]
    return [
        f"group_id=1,type=all,{buckets()}",
        f"group_id=2,type=ff,{','.join(watched)}",
        f"group_id=3,type=indirect,bucket=actions={_rewrite(random)},group:1",
        f"group_id={SELECT_GROUP},type=select,{buckets()}",
    ]


def _flow(random: Random, ports: int, table: int, is_default: bool) -> tuple[str, str]:
    host = random.randrange(SIZE)
    if not is_default and random.random() < 0.15:
        match, tagging = random.choice(
            (
                ("vlan_tci=0/0x1fff", "push_vlan:0x8100,set_field:4101->vlan_vid"),
                ("dl_vlan=5", "pop_vlan"),
                ("dl_vlan=5", "set_field:4102->vlan_vid"),
            )
        )
        return f"{match},udp_dst=1", f"{tagging},{_send(random, ports)}"
    matches = (
        f"in_port={random.randint(1, ports)}",
        f"dl_dst={mac(host)}",
        f"nw_dst={address(host)}",
        f"nw_src={address(host * 3)}/30",
        f"udp_dst={random.choice(PORTS)}",
        "ip_dscp=4",
    )
    first, second = _send(random, ports), _send(random, ports)
    actions = [first, f"{first},{second}", f"clone({first}),{second}", "FLOOD", "ALL", "CONTROLLER", ""]
    # Open vSwitch 3.1 aborts in recirc_alloc_id__ if a real packet meets a select group with an action set.
    last_group = 3 if table else SELECT_GROUP
    actions += [f"group:{random.randint(1, 3)}", f"group:{last_group}"]
    if later := [other for other in TABLES if other > table]:
        target = random.choice(later)
        actions += [
            f"{_rewrite(random)},goto_table:{target}",
            f"write_actions({first}),goto_table:{target}",
            f"resubmit(,{target}),{first}",
        ]
    return "" if is_default else random.choice(matches), random.choice(actions)


def random_flows(random: Random, ports: int) -> list[str]:
    """Return flows with different priorities. Each bridge decrements the TTL, so that every loop ends."""
    flows: list[str] = []
    for table in TABLES:
        for priority in range(random.random() < 0.2, 6):
            match, actions = _flow(random, ports, table, is_default=priority == 0)
            decrement = "" if table else "dec_ttl,"
            flows.append(f"table={table},priority={priority},udp,{match},actions={decrement}{actions}")
    return flows
