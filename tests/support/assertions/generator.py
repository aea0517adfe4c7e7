"""Makes up small topologies, in which every address of a VM can be tried, and assertions about them."""

from random import Random

NETWORKS = {"web": 1, "db": 2}
"""The number in the subnets of each network."""

JOINING_HOSTS = (4, 5, 6)
"""The host numbers that remain for joined VMs."""

NAMED_VMS = ("web/vm1", "db/vm2")
NEXT_HOP, NAT_POOL, FLOATING_IP = "198.51.100.1", ("198.51.100.10", "198.51.100.11"), "198.51.100.20"
FORWARDED_PORT, INSIDE_PORT = 8080, 80

_SUBNETS = ("10.1.0.4/31", "10.2.0.4/30", "10.1.0.6", "fd00:1::4/127", "fd00:2::/125")
_WIDE_SUBNETS = ("10.0.0.0/8", "203.0.113.0/24", "198.51.100.0/24", NAT_POOL[1], "fe80::/10", "::/0")
_SERVICES = (
    {},
    {},
    {"protocol": "tcp"},
    {"protocol": "tcp", "ports": [22]},
    {"protocol": "tcp", "ports": [80]},
    {"protocol": "tcp", "ports": [22, 80]},
    {"protocol": "udp", "ports": [53]},
    {"protocol": "icmp"},
)


class Generator:
    def __init__(self, seed: int, *, has_extras: bool = True) -> None:
        """Without extras, the topology has neither IPv6 nor NAT."""
        self.random = Random(seed)
        self.has_ipv6, self.has_nat = has_extras and self.chance(0.5), has_extras and self.chance(0.6)
        self.own_subnets = [subnet for subnet in _SUBNETS if self.has_ipv6 or ":" not in subnet]
        self.ends = {"w2:eth0": ("web", 2), "w3:eth0": ("web", 3), "d2:eth0": ("db", 2)}

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def document(self) -> dict:
        members = self.random.sample([*self.ends, *NAMED_VMS], 2)
        document = {
            "name": "random",
            "networks": {name: self._network(number) for name, number in NETWORKS.items()},
            "routers": {"edge": {"networks": list(NETWORKS)}},
            "groups": {
                "some": {
                    "members": members,
                    "addresses": self.random.sample(self.own_subnets, self.chance(0.3)),
                }
            },
            "acls": {name: self._acl() for name in ("a", "b", "c")},
            "nodes": {"br": {"kind": "bridge"}} | {end[:2]: self._node(*at) for end, at in self.ends.items()},
        }
        if self.has_nat:
            self._add_nat(document)
        for reference in NAMED_VMS:
            if self.chance(0.4):
                network, _, name = reference.partition("/")
                addresses = self._addresses(
                    NETWORKS[network], self.random.choice(JOINING_HOSTS), lengths=False
                )
                document["networks"][network]["addresses"] = {name: addresses}
        return document

    def _addresses(self, network: int, host: int, *, lengths: bool) -> list[str]:
        texts = [f"10.{network}.0.{host}/29", f"fd00:{network}::{host}/125"][: 1 + self.has_ipv6]
        return texts if lengths else [text.partition("/")[0] for text in texts]

    def _network(self, number: int) -> dict:
        return {
            "subnets": self._addresses(number, 0, lengths=True),
            "gateway": self._addresses(number, 1, lengths=False),
            "reserved": self._addresses(number, 3, lengths=False) + [f"fd00:{number}::7"] * self.has_ipv6,
            "libvirt": True,
            "portgroups": {"default": self._settings(), "other": self._settings()},
        }

    def _node(self, network: str, host: int) -> dict:
        addresses = self._addresses(NETWORKS[network], host, lengths=True)
        interface = {"network": network, "ip": addresses, **self._settings()}
        return {"kind": "namespace", "bridge": "br", "interfaces": {"eth0": interface}}

    def _settings(self) -> dict:
        settings: dict = {"acls": [self.random.choice("abc")]} if self.chance(0.9) else {}
        if settings and self.chance(0.05):
            settings["audit"] = True
        if self.chance(0.1):
            settings["port_security"] = False
        elif self.chance(0.1):
            settings["allowed"] = [{"ip": "203.0.113.5"}]
        return settings

    def _add_nat(self, document: dict) -> None:
        wan = {"subnets": ["198.51.100.0/24"], "gateway": ["198.51.100.2"]}
        floating, forwarded = self.random.sample([*self.ends, *NAMED_VMS], 2)
        router = document["routers"]["edge"]
        router |= {
            "outside": "wan",
            "routes": [{"to": "default", "via": NEXT_HOP}],
            "nat": "-".join(NAT_POOL),
            "floating": {FLOATING_IP: floating},
            "forwards": [{"port": FORWARDED_PORT, "to": f"{forwarded}:{INSIDE_PORT}"}],
        }
        if self.has_ipv6 and self.chance(0.6):
            wan["subnets"].append("2001:db8:f::/64")
            wan["gateway"].append("2001:db8:f::2")
            router["routes"].append({"to": "::/0", "via": "2001:db8:f::1"})
        document["networks"]["wan"] = wan
        document["nodes"]["up"] = {"kind": "uplink", "bridge": "br", "interface": "up0", "network": "wan"}

    def _acl(self) -> list[dict]:
        rules = []
        for direction in self.random.choice((["in"], ["in"], ["out"], ["in", "out"])):
            stateless = self.random.choice((0, 0, 0, 0, 1, 2))
            for number in range(self.random.randint(1, 3)):
                rule = {"direction": direction, "action": self.random.choice(("allow", "allow", "deny"))}
                rule |= self.random.choice((*_SERVICES, {"protocol": "tcp", "ports": ["1024-65535"]}))
                peer = self.random.choice(("any", self._object(), self._object(), self._subnet(rule)))
                if peer == "any" and len(rules) % 2 == 0:
                    peer = "outside"
                rule |= {"from" if direction == "in" else "to": peer, "stateful": number >= stateless}
                rules.append(rule)
            if self.chance(0.3):
                rules.append({"direction": direction, "action": "allow"})
            if all(rule["action"] == "deny" for rule in rules if rule["direction"] == direction):
                rules.append({"direction": direction, "action": "deny"})  # Lone denials are refused.
        return rules

    def _subnet(self, rule: dict) -> str:
        subnets = (*_SUBNETS, *_WIDE_SUBNETS)
        return self.random.choice(
            [one for one in subnets if ":" not in one or rule.get("protocol") != "icmp"]
        )

    def _object(self) -> dict:
        network = self.random.choice(list(NETWORKS))
        return self.random.choice(
            (
                {"network": network},
                {"portgroup": f"{network}/{self.random.choice(('default', 'other'))}"},
                {"interface": self.random.choice(list(self.ends))},
                {"interface": self.random.choice([*self.ends, *NAMED_VMS])},
                {"group": "some"},
            )
        )

    def assertion(self) -> dict:
        sides = [self._object(), self._object()]
        if self.chance(0.4):
            special = "outside" if self.has_nat and self.chance(0.7) else self.random.choice(self.own_subnets)
            sides[self.random.randrange(2)] = special
        assertion = {"from": sides[0], "to": sides[1], **self.random.choice(_SERVICES)}
        if "protocol" not in assertion and self.chance(0.5):
            assertion["except"] = self.random.sample(_SERVICES[2:], 2)
        return assertion
