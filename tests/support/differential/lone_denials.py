"""Spell out the default deny behind random rules that only deny, because a file without that is refused."""

from tests.support.differential.draft import Document, list_interfaces

_CLOSING_ACLS = {"in": "shut-in", "out": "shut-out"}


def close_denials(document: Document) -> None:
    """End the ACLs of each such interface with one that denies the rest, which changes no packet's fate."""
    reopen_denials(document)
    for interface in list_interfaces(document).values():
        rules = [rule for name in interface.get("acls", ()) for rule in document["acls"].get(name, ())]
        for direction, name in _CLOSING_ACLS.items():
            own = [rule for rule in rules if rule["direction"] == direction]
            if own and all(map(_denies_a_part, own)):
                interface["acls"] = [*interface["acls"], name]
                document["acls"][name] = [{"direction": direction, "action": "deny"}]


def _denies_a_part(rule: Document) -> bool:
    return rule["action"] != "allow" and not rule.keys().isdisjoint(("protocol", "from", "to"))


def reopen_denials(document: Document) -> None:
    """Take back `close_denials`, so that an edit does not choose its ACLs."""
    for name in _CLOSING_ACLS.values():
        if document["acls"].pop(name, None) is not None:
            for interface in list_interfaces(document).values():
                if name in interface.get("acls", ()):
                    interface["acls"].remove(name)
