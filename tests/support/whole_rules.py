"""Make random ACLs valid without changing what they do to the packets of a test."""

UNUSED_PROTOCOL = 254
"""RFC 3692 reserves this number for experiments."""


def without_lone_denials(rules: list[dict]) -> list[dict]:
    """Add a needless permission to each direction that has none, whose denials would be refused."""
    added = []
    for direction in ("in", "out"):
        own = [rule for rule in rules if rule["direction"] == direction]
        if own and all(rule["action"] != "allow" for rule in own):
            rule = {"direction": direction, "action": "allow", "protocol": UNUSED_PROTOCOL}
            added.append(rule if own[-1].get("stateful", True) else {**rule, "stateful": False})
    return [*rules, *added]
