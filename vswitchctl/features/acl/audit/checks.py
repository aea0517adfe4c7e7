"""Validate the key `audit` of interfaces and port groups."""

from collections.abc import Iterator

from vswitchctl.topology.checks.subject import Issue, Subject, placed_interfaces


def check_audit_has_acls(subject: Subject) -> Iterator[Issue]:
    """Refuse audit mode without ACLs, because the record would always be empty."""
    error = (
        "audit mode needs ACLs, because it records only the traffic that the ACLs would deny",
        "add 'acls'. To record all traffic, use an ACL with the rules {direction: in, action: deny} and "
        "{direction: out, action: deny}",
    )
    for placed in placed_interfaces(subject.topology.nodes, lambda _, nic: nic.audit and not nic.acls):
        yield Issue((*placed.path, "audit"), *error)
    for network_name, network in subject.topology.networks.items():
        for name, group in network.portgroups.items():
            if group.audit and not group.acls:
                yield Issue(("networks", network_name, "portgroups", name, "audit"), *error)
