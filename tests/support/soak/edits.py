"""Random edits of a topology file.

An edit changes the document in place, and leaves it unchanged if it does not apply. It may leave dangling
references, because `repair` deletes them afterwards.
"""

import copy
import json
import re
from collections.abc import Callable, Iterator

from tests.support.soak.documents import HOSTS, MAIN, VMS, interfaces, records_of, repair, set_records, tidy
from tests.support.soak.generator import Generator, networks_of
from tests.support.soak.steps import Kind, registering

EDITS: list[Kind] = []

UNREPAIRED_SHARE = 0.06
"""This share of the files keeps its dangling references, so that the daemon also has to refuse files."""


def edit(copies: int = 1) -> Callable:
    return registering(EDITS, copies)


def edited(document: dict, deck: Iterator[Kind], generate: Generator) -> tuple[str, dict]:
    """Apply the next edit of the deck that changes the document. Return its name and the new document."""
    while True:
        kind, changed = next(deck), copy.deepcopy(document)
        kind.function(changed, generate)
        if json.dumps(changed) != json.dumps(document):
            return kind.name, tidy(changed) if generate.chance(UNREPAIRED_SHARE) else repair(changed)


def _rename(document: dict, section: str, old: str | None, new: str) -> None:
    if old is not None and new not in document[section]:
        document.update(json.loads(re.sub(rf'"{re.escape(old)}(?=[":])', f'"{new}', json.dumps(document))))


@edit(4)
def add_node(document, generate):
    if node := generate.node(document):
        document["nodes"][generate.node_name(document)] = node


@edit()
def remove_node(document, generate):
    document["nodes"].pop(generate.file_namespace(document), None)


@edit(2)
def move_node(document, generate):
    if name := generate.file_namespace(document):
        document["nodes"][name]["bridge"] = generate.rng.choice(document["hosts"])


@edit()
def emulate_link(document, generate):
    """Add, change or remove a rate, which needs no netem and is too high to delay a probe."""
    if name := generate.file_namespace(document):
        document["nodes"][name]["emulate"] = generate.rng.choice(
            ({"rate": "100mbit"}, {"rate": "1gbit"}, None)
        )


@edit()
def rename_node(document, generate):
    _rename(document, "nodes", generate.file_namespace(document), generate.node_name(document))


@edit()
def swap_nodes(document, generate):
    nodes, one, other = (
        document["nodes"],
        generate.file_namespace(document),
        generate.file_namespace(document),
    )
    if one != other and nodes[one]["tenant"] == nodes[other]["tenant"]:
        nodes[one], nodes[other] = nodes[other], nodes[one]


@edit(3)
def change_node_policy(document, generate):
    if name := generate.file_namespace(document):
        node = document["nodes"][name]
        addressing = {key: node["interfaces"]["eth0"][key] for key in ("network", "ip")}
        node["interfaces"]["eth0"] = addressing | generate.policy(document, node["tenant"])


@edit()
def change_node_network(document, generate):
    if name := generate.file_namespace(document):
        node = document["nodes"][name]
        node["interfaces"]["eth0"]["network"] = generate.rng.choice(networks_of(document, node["tenant"]))


@edit(2)
def add_network(document, generate):
    tenant = generate.tenant(document)
    network = {"tenant": tenant, "subnets": generate.free_subnets(document, tenant)}
    document["networks"].setdefault(f"{tenant}-{generate.rng.randrange(1, 4)}", network)


@edit()
def remove_network(document, generate):
    document["networks"].pop(generate.pick(document["networks"]), None)


@edit()
def rename_network(document, generate):
    if name := generate.pick(document["networks"]):
        _rename(document, "networks", name, f"{name[:-1]}{generate.rng.randrange(1, 4)}")


@edit()
def renumber_network(document, generate):
    is_pool = document["name"] == MAIN and generate.chance(0.2)
    if network := document["networks"].get("pool" if is_pool else generate.pick(document["networks"])):
        network["subnets"] = generate.free_subnets(document, network["tenant"])


@edit()
def toggle_dhcp(document, generate):
    if network := document["networks"].get(generate.pick(document["networks"])):
        network["dhcp"] = False if network.get("dhcp") else {"resolvers": ["host"]}


@edit(2)
def change_router(document, generate):
    tenant, routers = generate.tenant(document), document["routers"]
    name = next((name for name, router in routers.items() if router["tenant"] == tenant), f"{tenant}-r")
    networks = [network for network in networks_of(document, tenant) if generate.chance(0.85)]
    routers.setdefault(name, {"tenant": tenant})["networks"] = networks


@edit()
def rename_router(document, generate):
    if name := generate.pick(document["routers"]):
        _rename(document, "routers", name, f"{name[:-1]}{generate.rng.choice('rs')}")


def _router_with_lan(document, generate) -> tuple[dict | None, list[str]]:
    """Choose a router that can have NAT. Return it with the namespace interfaces behind it."""
    router = document["routers"].get(generate.pick(document["routers"]))
    if router is None or "wan" not in document["networks"]:
        return None, []
    ends = [
        end for end, interface in interfaces(document).items() if interface["network"] in router["networks"]
    ]
    return router, [end for end in ends if end.endswith(":eth0")]


@edit()
def change_source_nat(document, generate):
    if router := _router_with_lan(document, generate)[0]:
        used = [one.get("nat") for one in document["routers"].values()]
        free = [ip for number in range(10, 14) if (ip := f"198.51.100.{number}") not in used]
        router["nat"] = generate.rng.choice([None, *free])


@edit(2)
def change_floating_ip(document, generate):
    router, ends = _router_with_lan(document, generate)
    if ends:
        ends += [f"pool/{generate.vm()}"] if "pool" in router["networks"] else []
        address, target = f"198.51.100.{generate.rng.randrange(20, 24)}", generate.rng.choice(ends)
        for one in document["routers"].values():
            floating = one.get("floating", {})
            one["floating"] = {ip: to for ip, to in floating.items() if ip != address and to != target}
        if generate.chance(0.8):
            router["floating"][address] = target


@edit(2)
def change_port_forward(document, generate):
    router, ends = _router_with_lan(document, generate)
    if ends and router.get("nat"):
        port = generate.rng.choice((8000, 8001))
        targets = [
            f"{end}:80" for end in generate.rng.sample(ends, min(len(ends), generate.rng.randint(1, 2)))
        ]
        router["forwards"] = [one for one in router.get("forwards", ()) if int(one["port"]) != port]
        if generate.chance(0.8):
            check = generate.rng.choice((None, "tcp"))
            affinity = generate.rng.choice(({}, {"affinity": "client"}))  # The API omits the default.
            router["forwards"].append({"port": port, "to": targets, "check": check, **affinity})


@edit(4)
def change_acl(document, generate):
    document["acls"].update([generate.acl(document)])


@edit()
def remove_acl(document, generate):
    document["acls"].pop(generate.pick(document["acls"]), None)


@edit()
def rename_acl(document, generate):
    if name := generate.pick(document["acls"]):
        _rename(document, "acls", name, f"{name[:-1]}{generate.rng.randrange(3)}")


@edit(2)
def change_group(document, generate):
    document["groups"].update([generate.group(document)])


@edit()
def remove_group(document, generate):
    document["groups"].pop(generate.pick(document["groups"]), None)


@edit()
def change_portgroup(document, generate):
    if pool := document["networks"].get("pool"):
        pool["portgroups"] = {"default": generate.policy(document, "red") | {"description": "VMs"}}


@edit()
def toggle_vm_declaration(document, generate):
    vm = generate.vm()
    if "pool" in document["networks"] and not document["nodes"].pop(f"d-{vm}", None):
        document["nodes"][f"d-{vm}"] = {
            "kind": "vm",
            "tenant": "red",
            "bridge": generate.rng.choice(document["hosts"]),
            "domain": vm,
            "interfaces": {VMS[vm]: {"network": "pool", "ip": ["auto"], **generate.policy(document, "red")}},
        }


@edit(2)
def assign_vm_address(document, generate):
    if pool := document["networks"].get("pool"):
        addresses, vm = pool.setdefault("addresses", {}), generate.vm()
        if not addresses.pop(vm, None) or generate.chance(0.5):
            addresses[vm] = [generate.vm_address(document)]


@edit(3)
def change_record(document, generate):
    served = [name for name, network in document["networks"].items() if network.get("dhcp")]
    if not served:
        return
    name = generate.rng.choice(served)
    network = document["networks"][name]
    targets = [end for end, interface in interfaces(document).items() if interface["network"] == name]
    targets += [f"pool/{vm}" for vm in VMS if network.get("libvirt")]
    targets.append(f"192.0.2.{generate.rng.randrange(100, 200)}")
    records, record = records_of(network), generate.rng.choice(("api", "www", "*.apps"))
    if not records.pop(record, None) or generate.chance(0.6):
        records[record] = generate.rng.sample(targets, min(len(targets), generate.rng.randint(1, 2)))
    set_records(network, records)


@edit()
def reorder_section(document, generate):
    section = generate.rng.choice(("nodes", "networks", "acls", "groups"))
    document[section] = dict(generate.rng.sample(list(document[section].items()), len(document[section])))


@edit()
def toggle_last_host(document, generate):
    document["hosts"] = list(HOSTS[:-1] if HOSTS[-1] in document["hosts"] else HOSTS)
