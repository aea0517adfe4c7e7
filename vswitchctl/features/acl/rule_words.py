"""Describe an ACL rule in words."""

from vswitchctl.model.document.acl import Rule


def rule_words(rule: Rule) -> str:
    """Describe the packets that a rule matches, for example 'tcp 80, 443 from group clients'."""
    words = [str(rule.protocol)]
    if rule.ports:
        words.append(", ".join(map(str, rule.ports)))
    if rule.icmp_type is not None:
        words.append(f"type {rule.icmp_type}")
    for kind, name in rule.peer.named.items():
        words.append("from" if rule.direction == "in" else "to")
        if kind not in ("cidr", "dns", "outside"):
            words.append(kind)
        words.append(name)
    if not rule.stateful:
        words.append("stateless")
    return " ".join(words)
