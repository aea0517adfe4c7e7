"""The API replies for audit mode: the recorded traffic of an interface, and the suggested ACL rules."""

from typing import Any, Literal

from pydantic import Field

from vswitchctl.model.views.common import View
from vswitchctl.model.views.warnings import WithWarnings

AuditKind = Literal["connection", "stateless", "invalid", "non-ip"]


class AuditEntryView(View):
    """Traffic between an interface and one peer that the interface's ACLs would have denied."""

    direction: Literal["in", "out"]
    peer: str = Field(description="The IP address of the peer, or its MAC address if the traffic is not IP.")
    peer_name: str = Field("", description="The interface that has the peer's address now, if there is one.")
    dns_name: str = Field("", description="The name for which the network had looked up the peer's address.")
    protocol: str = Field(description="The name or number of an IP protocol, or an Ethertype such as 0x88cc.")
    port: int | None = Field(None, description="The port of the server.")
    icmp_type: int | None = None
    kind: AuditKind = Field(
        description=(
            "`connection` means that a stateful rule or the default policy would deny the traffic, and "
            "`stateless` means that a stateless rule would. `invalid` packets belong to no connection."
        )
    )
    reply: bool = Field(False, description="True if the packets are replies from the server's port.")
    count: int = Field(description="The number of connections for the kind `connection`, or else of packets.")
    allowed: bool = Field(False, description="True if the current rules allow this traffic.")


class AuditRecordView(View):
    """The traffic that was recorded for one interface."""

    topology: str
    interface: str
    entries: tuple[AuditEntryView, ...] = ()
    full: bool = Field(False, description="True if the record has reached its limit, and may lack traffic.")


class SuggestedRuleView(View):
    """A rule that allows recorded traffic, and the place where the rule belongs."""

    acl: str
    position: int = Field(description="The number of the ACL's current rules that precede the new rule.")
    rule: dict[str, Any] = Field(description="The rule in the syntax of the topology file.")
    text: str = Field(description="The rule as one line of YAML.")
    count: int = Field(description="The sum of the counts of the entries that need the rule.")
    overrides: str = Field("", description="The specific deny or reject rule that the new rule overrides.")


class AclAuditView(AuditRecordView, WithWarnings):
    """The record of an audited interface on all hosts, with the rules that would allow the traffic."""

    portgroup: str = Field("", description="The port group that enables audit mode, as NETWORK/NAME.")
    acls: tuple[str, ...]
    limit: int = Field(description="The maximum number of entries that one host records for the interface.")
    missing_hosts: dict[str, str] = Field(description="The hosts whose records are missing, with the reason.")
    suggestions: tuple[SuggestedRuleView, ...]
    text: str = Field(description="The complete changed ACLs as YAML. Empty if there are no suggestions.")


class ClearedAuditView(View):
    """The result of clearing the record of an interface."""

    topology: str
    interface: str
    entries: int = Field(description="The number of deleted entries, summed over the hosts.")
