"""Edit the ACLs, their groups and port security."""

from tests.support.differential.addresses import CLIENTS, PEER_PREFIXES, PORT_RANGES
from tests.support.differential.draft import Document, Draft, toggle

_ECHO_TYPES = {"icmp": (8, 0), "icmpv6": (128, 129)}


def _make_peer(draft: Draft) -> Document | str | None:
    name, interface = draft.choose_interface()
    prefixes = draft.random.sample(PEER_PREFIXES, 4)
    peers = [None, None, "outside", {"outside": True}, *prefixes[1:], {"cidr": prefixes[0]}]
    peers += [{"network": interface["network"]}, {"interface": f"{name}:eth0"}]
    peers += [{"group": group} for group in draft.document["groups"]]
    return draft.random.choice(peers)


def _make_service(draft: Draft) -> Document:
    protocol = draft.random.choice(("tcp", "udp", "icmp", *[draft.protocol] * 8))
    if protocol != "icmp":
        return {"protocol": protocol, "ports": [draft.random.choice(PORT_RANGES)]}
    protocol = draft.random.choice(("icmp", "icmp", "icmpv6"))
    if draft.random.random() < 0.5:
        return {"protocol": protocol}
    return {"protocol": protocol, "icmp_type": draft.random.choice(_ECHO_TYPES[protocol])}


def _make_rule(draft: Draft) -> Document:
    random = draft.random
    direction = random.choice(("in", "in", "out"))
    rule: Document = {"direction": direction, "action": random.choice(("deny", "reject", *["allow"] * 6))}
    if random.random() < 0.8:
        rule |= _make_service(draft)
    if peer := _make_peer(draft):
        rule["from" if direction == "in" else "to"] = peer
    if random.random() < 0.1:
        rule["stateful"] = False
    if random.random() < 0.1:
        rule["log"] = {"rate": 1}
    return rule


def _insert_rule(draft: Draft, name: str, interface: Document, rule: Document) -> None:
    if not interface["acls"]:
        interface["acls"] = [name]
    rules = draft.document["acls"].setdefault(draft.random.choice(interface["acls"]), [])
    rules.insert(draft.random.randint(0, len(rules)), rule)


def add_rule(draft: Draft) -> None:
    _insert_rule(draft, *draft.choose_interface(), _make_rule(draft))


def guard_floating_ip(draft: Draft) -> None:
    """Admit only the outside, or only the outside networks, to the target of a floating IP."""
    _, router = draft.choose_router()
    named = [name for name in router["floating"].values() if name in draft.document["nodes"]]
    for name in named[:1]:
        peer = draft.random.choice(("outside", "outside", "198.51.100.0/23"))
        interface = draft.document["nodes"][name]["interfaces"]["eth0"]
        _insert_rule(draft, name, interface, {"direction": "in", "action": "allow", "from": peer})


def allow_dns_name(draft: Draft) -> None:
    """Add a rule for a name that nobody looks up, so that it opens nothing."""
    name, interface = draft.choose_interface()
    draft.document["networks"][interface["network"]]["dhcp"] = {"resolvers": [CLIENTS[0]]}
    _insert_rule(
        draft, name, interface, {"direction": "out", "action": "allow", "to": {"dns": ["a.example"]}}
    )


def remove_rule(draft: Draft) -> None:
    if filled := [rules for rules in draft.document["acls"].values() if rules]:
        rules = draft.random.choice(filled)
        del rules[draft.random.randrange(len(rules))]


def replace_rule(draft: Draft) -> None:
    if filled := [rules for rules in draft.document["acls"].values() if rules]:
        rules = draft.random.choice(filled)
        rules[draft.random.randrange(len(rules))] = _make_rule(draft)


def attach_acls(draft: Draft) -> None:
    _, interface = draft.choose_interface()
    names = list(draft.document["acls"])
    interface["acls"] = draft.random.sample(names, min(len(names), draft.random.randrange(3)))


def fill_group(draft: Draft) -> None:
    _, router = draft.choose_router()
    members = {draft.choose_interface(router["networks"])[0] for _ in range(2)}
    group = {"members": [f"{name}:eth0" for name in sorted(members)]}
    if draft.random.random() < 0.5:
        group["addresses"] = [draft.random.choice(PEER_PREFIXES[2:])]
    draft.document["groups"][f"of-{router['tenant']}"] = group


def toggle_audit(draft: Draft) -> None:
    toggle(draft.choose_interface()[1], "audit", True)


def toggle_port_security(draft: Draft) -> None:
    toggle(draft.choose_interface()[1], "port_security", False)


def toggle_exemption(draft: Draft) -> None:
    toggle(draft.choose_interface()[1], draft.random.choice(("router", "dhcp_server")), True)


def toggle_allowed(draft: Draft) -> None:
    _, interface = draft.choose_interface()
    virtual_ip = interface["ip"][0].rpartition(".")[0] + ".100"
    pairs = ({"ip": virtual_ip}, {"ip": "192.0.2.0/24"}, {"ip": virtual_ip, "mac": "00:00:5e:00:01:07"})
    toggle(interface, "allowed", [draft.random.choice(pairs)])


WEIGHTS = {
    add_rule: 8,
    guard_floating_ip: 3,
    allow_dns_name: 1,
    remove_rule: 5,
    replace_rule: 5,
    attach_acls: 6,
    fill_group: 2,
    toggle_audit: 2,
    toggle_port_security: 2,
    toggle_exemption: 1,
    toggle_allowed: 2,
}
