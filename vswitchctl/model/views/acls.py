"""API views of ACL rules with their counters, and of the ACL log."""

from __future__ import annotations

from datetime import datetime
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


class AclLogLine(View):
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
