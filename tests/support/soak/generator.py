"""Makes up random nodes, ACLs and groups that fit a document."""

import copy
import itertools
from collections.abc import Iterable
from random import Random

from tests.support.soak.documents import (
    FIXED,
    MAIN,
    PORTS,
    TENANTS,
    VMS,
    file_nodes,
    interfaces,
    namespace,
    prefix,
    without_empty_values,
)
from tests.support.whole_rules import without_lone_denials


def networks_of(document: dict, tenant: str) -> list[str]:
    """Return the tenant's networks that have addresses."""
    return [
        name for name, one in document["networks"].items() if one["tenant"] == tenant and "subnets" in one
    ]


def endpoints_of(document: dict, tenant: str) -> list[str]:
    networks = networks_of(document, tenant)
    return [end for end, interface in interfaces(document).items() if interface["network"] in networks]


class Generator:
    """Draws names and addresses from small sets, so that new entities often reuse those of deleted ones."""

    def __init__(self, rng: Random) -> None:
        self.rng = rng
        self._serial = itertools.count(1)

    def label(self) -> str:
        """Return a new word. As a description, it tells one write from all others in the history."""
        return f"w{next(self._serial)}"

    def chance(self, probability: float) -> bool:
        return self.rng.random() < probability

    def pick(self, names: Iterable[str]) -> str | None:
        """Choose a name that edits may change, if there is one."""
        editable = [name for name in names if name not in FIXED]
        return self.rng.choice(editable) if editable else None

    def tenant(self, document: dict) -> str:
        return self.rng.choice(TENANTS[document["name"]])

    def vm(self) -> str:
        return self.rng.choice(list(VMS))

    def vm_address(self, document: dict) -> str:
        """Return an address of the pool that is often in its range, where another endpoint may have it."""
        return f"{prefix(document['networks']['pool'])}.{self.rng.randrange(17, 44)}"

    def file_namespace(self, document: dict) -> str | None:
        return self.pick(name for name, node in file_nodes(document).items() if node["kind"] == "namespace")

    def node_name(self, document: dict) -> str:
        return f"{'n' if document['name'] == MAIN else 'g'}{self.rng.randrange(9)}"

    def free_subnets(self, document: dict, tenant: str) -> list[str]:
        used = {prefix(document["networks"][name]) for name in networks_of(document, tenant)}
        number = self.rng.choice([number for number in range(1, 10) if f"10.{number}.0" not in used])
        return [f"10.{number}.0.0/24", *([f"fd00:{number}::/64"] if self.chance(0.3) else [])]

    def policy(self, document: dict, tenant: str) -> dict:
        """Return ACLs, a rate limit and a mirror for an interface or a port group."""
        acls = [name for name in document["acls"] if name.startswith(f"{tenant}-")]
        policy = {"acls": self.rng.sample(acls, min(len(acls), self.rng.choice((0, 1, 1, 2))))}
        if self.chance(0.25):
            policy["qos"] = "slow"
        if tenant == "red" and self.chance(0.25):
            policy["mirror"] = {"to": "ids:eth0", "direction": self.rng.choice((None, "in", "out"))}
        return without_empty_values(policy)

    def node(self, document: dict) -> dict | None:
        tenant = self.tenant(document)
        if not (networks := networks_of(document, tenant)):
            return None
        network = self.rng.choice(networks)
        fixed_address = f"{prefix(document['networks'][network])}.{self.rng.randrange(10, 30)}/24"
        ip = "auto" if self.chance(0.6) else fixed_address
        node = namespace(
            tenant, self.rng.choice(document["hosts"]), network, ip, **self.policy(document, tenant)
        )
        return without_empty_values(node | {"movable": self.chance(0.4), "description": self.label()})

    def acl(self, document: dict) -> tuple[str, list[dict]]:
        """Return the name and the rules of a new ACL, or of an existing ACL with one more rule."""
        tenant = self.tenant(document)
        name = f"{tenant}-acl{self.rng.randrange(3)}"
        rules = copy.deepcopy(document["acls"].get(name, []))
        if self.chance(0.3):
            self.rng.shuffle(rules)
        if self.chance(0.2 * len(rules)):
            del rules[self.rng.randrange(len(rules))]
        rules.insert(self.rng.randint(0, len(rules)), self._rule(document, tenant))
        return name, without_lone_denials(rules)

    def group(self, document: dict) -> tuple[str, dict]:
        tenant = self.tenant(document)
        ends = endpoints_of(document, tenant) + ([f"pool/{self.vm()}"] if tenant == "red" else [])
        members = self.rng.sample(ends, min(len(ends), self.rng.randint(1, 3)))
        addresses = [f"10.{self.rng.randrange(1, 5)}.0.0/28"] if not ends or self.chance(0.3) else []
        group = {"members": members, "addresses": addresses, "description": self.label()}
        return f"{tenant}-g{self.rng.randrange(2)}", without_empty_values(group)

    def _rule(self, document: dict, tenant: str) -> dict:
        direction = self.rng.choice(("in", "in", "out"))
        services = (
            {},
            {"protocol": "icmp"},
            {"protocol": "tcp", "ports": [self.rng.choice(PORTS)]},
            {"protocol": "tcp", "ports": list(PORTS)},
        )
        rule = {
            "direction": direction,
            "action": self.rng.choice(("allow", "allow", "allow", "deny", "reject")),
            "from" if direction == "in" else "to": self._peer(document, tenant),
            "description": self.label(),
        }
        return without_empty_values(rule | self.rng.choice(services))

    def _peer(self, document: dict, tenant: str) -> dict:
        peers = [{}, {}, {"cidr": f"10.{self.rng.randrange(1, 5)}.0.16/28"}, {"cidr": "198.51.100.0/24"}]
        peers += [{"network": name} for name in networks_of(document, tenant)[:2]]
        peers += [{"group": name} for name in document["groups"] if name.startswith(f"{tenant}-")] * 2
        if ends := endpoints_of(document, tenant):
            peers.append({"interface": self.rng.choice(ends)})
        if tenant == "red":
            peers += [{"portgroup": "pool/default"}, {"interface": f"pool/{self.vm()}"}]
        return self.rng.choice(peers)
