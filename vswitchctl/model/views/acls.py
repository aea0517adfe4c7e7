"""API views of ACL rules with their counters, and of the ACL log."""

from collections.abc import Iterable
from datetime import datetime
from itertools import chain
from typing import Literal, Self

from pydantic import Field

from vswitchctl.model.views.common import (
    Counted,
    OnHost,
    TenantId,
    View,
)


class AclRuleView(Counted):
    """An ACL rule, with its hit counters summed over all bridges.

    The reply packets of a tracked connection skip the rules, so they are not counted.
    """

    owner = "acls/{acl}"
    identity = "topology", "acl", "number"

    topology: str
    generation: int = Field(0, description="The generation to which the rule number refers, or 0 if unknown.")
    acl: str
    number: int = Field(description="The position of the rule in the ACL, starting at 1.")
    direction: str
    action: str
    words: str = Field(description="A description of the traffic that the rule matches.")
    dns: tuple[str, ...] = Field((), description="The DNS names and wildcards that the rule allows.")
    description: str = ""
    source: str | None = Field(
        None,
        description=(
            "The 'file:line' that declares the ACL rule. If that line is unknown, the value is the line of "
            "the ACL."
        ),
    )
    default_deny_packets: int = Field(
        0,
        description=(
            "For the ACL's last rule of a direction, the number of packets that were denied after it because "
            "no rule matched. If an interface has several ACLs, the last one with such a rule counts them."
        ),
    )
    default_deny_bytes: int = Field(0, description="The size of the packets in `default_deny_packets`.")

    def plus(self, other: Self) -> Self:
        """Return a copy with the counters of `self` and `other` added together."""
        if other.generation > self.generation:  # A host that lags must not describe the rule.
            return other.plus(self)
        denied = {
            "default_deny_packets": self.default_deny_packets + other.default_deny_packets,
            "default_deny_bytes": self.default_deny_bytes + other.default_deny_bytes,
        }
        return super().plus(other).model_copy(update=denied)


class RuleHits(View):
    """The hits of a rule that a plan removes or narrows. The rule is described as it is before the change."""

    acl: str
    number: int = Field(description="The position of the rule in the ACL, starting at 1.")
    change: Literal["removed", "narrowed"] = Field(
        description="A rule is narrowed if a new rule with its action matches some of its services."
    )
    words: str = Field(description="The action of the rule, and the traffic that it matches.")
    source: str | None = Field(None, description="The 'file:line' that declares the rule.")
    packets: int = Field(description="The packets that have matched the rule, without tracked replies.")
    since: dict[str, datetime] = Field(
        default_factory=dict,
        description=(
            "For each host that has flows of the rule, the time since which they have counted. `packets` can "
            "include earlier hits, for example from a VM that was stopped in between."
        ),
    )
    missing_hosts: tuple[str, ...] = Field((), description="The hosts whose hits are unknown.")


def merge_rule_hits(own: Iterable[RuleHits], others: Iterable[Iterable[RuleHits]]) -> tuple[RuleHits, ...]:
    """Add the hits of other hosts. One with an older release or generation stays missing."""
    merged = {(rule.acl, rule.number, rule.words): rule for rule in own}
    for other in chain.from_iterable(others):
        key = other.acl, other.number, other.words
        if key in merged:
            rule = merged[key]
            update = {
                "packets": rule.packets + other.packets,
                "since": rule.since | other.since,
                "missing_hosts": tuple(host for host in rule.missing_hosts if host in other.missing_hosts),
            }
            merged[key] = rule.model_copy(update=update)
    return tuple(merged.values())


class LearnedAddressView(OnHost):
    """An answer that the DNS service of a network has given for a name in one of its ACL rules."""

    owner = "networks/{network}"

    topology: str
    network: str
    peer: str = Field(description="The name or the wildcard in the rule.")
    name: str = Field(description="The name that an endpoint has looked up.")
    answer: str = Field(description="An IP address, or the target of a CNAME record.")
    state: Literal["allowed", "refused", "alias"] = Field(
        description=(
            "An address is `refused` if it belongs to the topology, to a host or to a special range. The "
            "addresses of an `alias` count as those of the name."
        )
    )
    seconds: int = Field(description="The time for which the answer stays valid for new connections.")


class AclLogLine(OnHost):
    """A log entry for a packet that matched an ACL rule with logging enabled."""

    owner = "interfaces/{interface}"

    number: int = Field(
        description=(
            "The sequence number of the log entry. The numbers start again at 1 each time the daemon starts."
        )
    )
    time: datetime
    topology: str
    acl: str
    rule: int = Field(description="The position of the rule in the ACL, starting at 1.")
    verdict: str
    audit: bool = Field(False, description="True if the interface is in audit mode, so the packet passed.")
    direction: str
    interface: str = Field("", description="The interface that has the ACL, as 'node:interface'.")
    tenant: str = Field("", description="The tenant that owned the interface when the packet was logged.")
    tenant_id: TenantId = ""
    bridge: str
    packet: str = Field(
        description="A description of the packet: the protocol, the source, the destination and the ports."
    )
    description: str = ""
    source: str | None = Field(
        None,
        description=(
            "The 'file:line' that declares the ACL rule. If that line is unknown, the value is the line of "
            "the ACL."
        ),
    )
    left_out: int = Field(
        0,
        description=(
            "The number of packets that matched the ACL rule but were not logged, because the log rate "
            "limit was exceeded. The count starts at the previous log entry of the rule."
        ),
    )
