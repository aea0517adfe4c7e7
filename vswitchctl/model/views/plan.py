"""The API's data models for a plan, which previews a topology change and its effect on traffic."""

from datetime import datetime
from typing import Any, Final, Literal, Self

from pydantic import Field

from vswitchctl.model.views.acls import RuleHits, merge_rule_hits
from vswitchctl.model.views.common import View
from vswitchctl.model.views.document_findings import DocumentFindingView
from vswitchctl.model.views.interruptions import InterruptionView, merge_interruptions
from vswitchctl.model.views.warnings import WarningView, WithWarnings, merge_warnings

OUTSIDE: Final = "outside"


class FieldChange(View):
    """A changed key of an object, with the old and the new value in the syntax of a topology file."""

    key: str = Field(description="The name of the key, such as 'acls', or 'dhcp.domain' for a nested key.")
    old: str | None = Field(
        None,
        description="The value before the change. Null if the key had no value, or if the object is added.",
    )
    new: str | None = Field(
        None,
        description=(
            "The value after the change. Null if the key will have no value, or if the object is removed."
        ),
    )


class DeclaredChange(View):
    """An object of the topology file that is added, changed or removed."""

    action: Literal["add", "change", "remove"]
    kind: str = Field(
        description=(
            "The kind of the object, such as 'network', 'namespace', 'interface', 'ACL rule' or 'floating "
            "IP'."
        )
    )
    name: str = Field(
        description=(
            "The name of the object, such as 'db1:eth0'. An ACL rule is named by its ACL and its rule "
            "number, such as 'postgres #2'."
        )
    )
    entity: str = Field(
        description=("The topology object that the change belongs to, such as 'acls/postgres'.")
    )
    source: str | None = Field(
        None,
        description=(
            "The 'file:line' that declares the object. For a removed object, the line is in the previous "
            "version of the file."
        ),
    )
    fields: tuple[FieldChange, ...] = Field(
        (),
        description=(
            "The settings of the object that the plan changes. For an added or removed object, the "
            "list contains every setting that differs from its default value."
        ),
    )
    context: str = Field(
        "",
        description=(
            "The unchanged settings of a changed ACL rule, the port numbers that a new link gets on "
            "bridges with a controller, or the generated parts of a router."
        ),
    )
    generated: bool = Field(False, description="True if a router's key `through_host` implies the object.")
    cosmetic: bool = Field(
        False,
        description=(
            "True if the change does not affect the network, for example if only a description changes."
        ),
    )


class AddressChange(View):
    """An existing interface whose IP addresses change."""

    name: str = Field(
        description="The name of the interface, or the name of the VM if the VM has only one interface."
    )
    interface: str = Field(description="The name of the interface, as 'node:interface'.")
    old: tuple[str, ...]
    new: tuple[str, ...]
    consequence: str = Field(description="A sentence that explains what the change means for the endpoint.")


class ChangedPairs(View):
    """Pairs of endpoints that gain or lose traffic. `source` and `to` name the first pair as an example."""

    gained: bool
    source: str = Field(
        description=(
            "The name of an endpoint, 'outside' for the outside network of a router, or words for the "
            "systems on a physical LAN or for VMs that may join later."
        )
    )
    to: str = Field(description="A DNS name, or the same as for `source`.")
    pairs: int
    networks: tuple[str, str] = Field(
        description=(
            "The networks of the sources and of the destinations. The value 'outside' stands for all systems "
            "that the topology does not declare. A network with that name appears in single quotes."
        )
    )
    nat_address: str = Field(
        "", description="The outside address of the endpoint, if NAT translates the traffic."
    )
    through_host: bool = Field(False, description="True if the traffic uses the address of an exit host.")
    inside_port: int = Field(0, description="The port to which a port forward translates the traffic, or 0.")
    source_addresses: str = Field(
        "",
        description=(
            "The source addresses to which the change is limited, such as '192.0.2.0/24' or 'any address "
            "except 192.0.2.0/24'. Empty if it is not limited."
        ),
    )
    to_addresses: str = Field("", description="The same as `source_addresses`, for the destinations.")
    certain: bool = Field(
        True,
        description=(
            "False if the topology does not decide whether the connections work, for example because they "
            "need an outside router or a forged address, or if only their first packets pass."
        ),
    )
    involved: tuple[str, ...] = Field(
        (), description="A few endpoints, of which each pair has at least one. Empty if there are too many."
    )
    new_subnet: bool = Field(
        False, description="True if a loss concerns only outside addresses that now belong to a new network."
    )
    absent_vm: bool = Field(
        False,
        description="True if nothing changes today, because the traffic belongs to a VM that has not joined.",
    )
    later_vms: bool = Field(False, description="True if the change also affects VMs that join later.")
    all_traffic: bool = Field(False, description="True if this is all unicast traffic of an IP version.")
    any_address: bool = Field(
        False, description="True if further addresses than the named ones may be affected."
    )


class TrafficChange(ChangedPairs):
    """Traffic that a topology change newly allows or blocks."""

    traffic: str = Field(
        description=(
            "The protocols and ports of the traffic, such as 'tcp 80,443' or 'all traffic except udp 53'."
        )
    )
    ports: tuple[tuple[int, str, int, int], ...] = Field(
        (),
        description=(
            "The IP version, the protocol, and the first and last port of each range in `traffic`. Empty if "
            "the traffic is more than unicast pings and ports. The protocol 'icmp' has all ports."
        ),
    )


class NameUse(View):
    """A reference to a VM in a topology file, for example in the member list of a group."""

    entity: str = Field(
        description=(
            "The topology object that refers to the VM, such as 'groups/clients', or "
            "'routers/edge/floating/1' for a floating IP."
        )
    )
    source: str | None = Field(None, description="The 'file:line' that refers to the VM, if known.")


class UnmatchedName(View):
    """A VM name in the topology file (`NETWORK/DOMAIN`) that currently matches no VM.

    The settings for this name take effect when a matching VM is attached to the network.
    """

    name: str = Field(description="The VM reference that does not match any existing VM, such as 'web/web1'.")
    used_by: tuple[NameUse, ...]
    suggestion: str | None = Field(
        None, description="A suggested correction: the name of an existing VM with a similar spelling."
    )


class DeclaredPlan(View):
    """The differences between two versions of a topology, and their effect on addresses and traffic."""

    changes: tuple[DeclaredChange, ...] = ()
    addresses: tuple[AddressChange, ...] = Field(
        (),
        description=(
            "The interfaces whose IP addresses change. The list also covers VMs that are connected "
            "through libvirt, even if the topology file does not declare these VMs."
        ),
    )
    traffic: tuple[TrafficChange, ...] | None = Field(
        (),
        description=(
            "The traffic that the change allows or blocks. New access from the outside comes first. Null if "
            "the comparison has reached its work limit, which `impact=true` raises."
        ),
    )
    partial_traffic: tuple[TrafficChange, ...] = Field(
        (), description="If `traffic` is null, the changes that were found before the work limit."
    )
    is_handover: bool = Field(
        False,
        description="True if the change only adopts VMs or gives them back, so that they keep their network.",
    )
    not_compared: tuple[str, ...] = Field(
        (),
        description=(
            "The changes whose effect the comparison does not fully know, such as 'mtu of network web'. They "
            "may affect traffic that `traffic` does not list."
        ),
    )
    unmatched_vms: tuple[UnmatchedName, ...] = Field(
        (),
        description=(
            "The VM references in the topology that do not match any existing VM. These references are "
            "listed even if the plan has no changes."
        ),
    )


class ChangeView(View):
    host: str = Field(
        "", description="The host on which the change is made. Empty if the plan covers only one host."
    )
    action: Literal["add", "change", "remove"]
    kind: str = Field(
        description=(
            "The kind of the changed resource: namespace, linux-bridge, veth, tap, tun, bridge, port, "
            "host-port, meter or flow."
        )
    )
    name: str
    entity: str = Field(
        description="The topology object that the changed resource belongs to, such as 'nodes/web1'."
    )
    reason: str
    source: str | None = Field(
        None, description="The 'file:line' that declares the topology object, if known."
    )
    detail: str = Field(
        "", description="The settings of the resource, or the changed settings in the form 'old -> new'."
    )


class FlowCount(View):
    """The number of flows that a plan adds, changes and removes on a bridge.

    On request, the plan also lists the individual flows in its `changes` field.
    """

    host: str = ""
    bridge: str
    add: int = 0
    change: int = 0
    remove: int = 0


class ImpactLine(ChangedPairs):
    """Traffic that a topology change newly allows or blocks, with the reasons for the first pair."""

    traffic: tuple[str, ...]
    summary: str = Field(
        "", description="The traffic in one line, which names an IP version only if it matters."
    )
    reason: str = Field(description="The reason why the traffic is allowed or blocked after the change.")
    line: str | None = Field(
        None,
        description=(
            "The 'file:line' of the rule or topology object that allows or blocks the traffic after "
            "the change, if known."
        ),
    )
    before: str = Field(description="The reason why the traffic is allowed or blocked before the change.")
    before_line: str | None = None
    ends_connections: bool = Field(
        description=(
            "True if the change closes the open connections between the two endpoints. Always false if "
            "the change deletes one of the endpoints."
        )
    )


class FlowBudget(View):
    host: str = ""
    bridge: str
    before: int
    after: int


class AclBudget(View):
    """The number of flows that an ACL needs on each bridge that uses the ACL, before and after the change."""

    acl: str
    before: int
    after: int


class OutsideView(View):
    """A path through NAT between an endpoint and an outside network."""

    incoming: bool = Field(
        description=(
            "True for connections from the outside network to the endpoint. False for connections from the "
            "endpoint to the outside network."
        )
    )
    endpoint: str
    address: str = Field(
        description=(
            "The outside address of the endpoint. For a NAT pool, the value has the first and the last "
            "address of the pool."
        )
    )
    service: str = Field("", description="The protocol and the port of a port forward, such as 'tcp 8080'.")
    through_host: bool = Field(
        False,
        description="True if the outside sees the address of the router's exit host instead of `address`.",
    )
    one_way: bool = Field(False, description="True if the rules or the routes let no reply return.")
    line: str | None = Field(
        None, description="The 'file:line' that declares the source NAT, floating IP or port forward."
    )

    @property
    def text(self) -> str:
        """Describe the NAT path between the endpoint and the outside network in one line of text."""
        is_ipv6 = ":" in self.address
        if self.through_host:
            address = f"the host's IPv{6 if is_ipv6 else 4} address"
        else:
            address = f"{'IPv6' if is_ipv6 else 'NAT'} address {self.address}"
        if self.incoming:
            path = f"inbound connections that reach endpoint {self.endpoint} through {address}"
            path += f", {self.service}" if self.service else ""
        else:
            path = f"outbound connections that endpoint {self.endpoint} opens through {address}"
        if self.one_way:
            path += ", but without replies"
        return f"{path} ({self.line})" if self.line else path


class ImpactView(View):
    """The effect that a topology change would have on connectivity and on the number of flows.

    The fields `gained`, `lost` and `ending` count each type of traffic separately. For example, if one
    endpoint loses both SSH and ping access to another, `lost` increases by 2.
    """

    gained: int
    lost: int
    ending: int = Field(
        description=(
            "The number of endpoint pairs whose open connections are interrupted by the change. Pairs "
            "with a deleted endpoint are not counted."
        )
    )
    lines: tuple[ImpactLine, ...] = Field(
        description="The first 20 changes of the traffic, in the order of the field `traffic` of the plan."
    )
    complete: bool = Field(
        True, description="False if the comparison has reached its work limit, so that more may change."
    )
    more: int = Field(
        0,
        description="The number of additional connectivity changes that are not listed in the field `lines`.",
    )
    replugged: tuple[str, ...] = Field(
        (), description="The topology objects whose devices or ports are deleted or changed."
    )
    bridges: tuple[FlowBudget, ...] = ()
    acls: tuple[AclBudget, ...] = ()
    most_flows: int = Field(description="The limit on the number of OpenFlow flows for one ACL.")
    outside_gained: tuple[OutsideView, ...] = Field(
        (), description="The inbound and outbound NAT paths on which the change allows more traffic."
    )
    outside_lost: tuple[OutsideView, ...] = ()

    def located(self, host: str) -> Self:
        """Return a copy of the impact report in which every bridge is labelled with the given host."""
        bridges = tuple(bridge.model_copy(update={"host": host}) for bridge in self.bridges)
        return self.model_copy(update={"bridges": bridges})

    def beside(self, *others: ImpactView) -> Self:
        """Merge the reports of several hosts about the impact of a topology change.

        The flow counts and affected ports of all hosts are combined. Only this report has the changes
        of the traffic.
        """
        views: tuple[ImpactView, ...] = (self, *others)
        replugged = set[str]()
        bridges: list[FlowBudget] = []
        for view in views:
            replugged.update(view.replugged)
            bridges += view.bridges
        return self.model_copy(update={"replugged": tuple(sorted(replugged)), "bridges": tuple(bridges)})


class UndoneGeneration(View):
    """A generation whose change a plan takes back or overwrites, wholly or in part."""

    generation: int
    time: datetime | None = Field(None, description="The time at which the generation was stored.")
    by: str = Field("", description="The caller that made the change.")
    summary: str = Field(description="A one-line summary of the change.")
    needs_overwrite: bool = Field(
        False,
        description=(
            "True if the change came from the web UI, the API or a command such as `acl add` or "
            "`rollback`. An apply then needs the parameter `overwrite`."
        ),
    )


class PlanView(WithWarnings):
    """A preview of the changes that applying a topology would make.

    `declared` lists the edits to the topology, such as a new ACL rule. `changes` lists the resulting changes
    to devices, and `flows` lists the changes to OpenFlow flows.
    """

    topology: str
    generation: int = Field(
        description=(
            "The generation number of the stored topology when the plan was made. The number is 0 if the "
            "topology is not stored yet."
        )
    )
    changes: tuple[ChangeView, ...]
    flows: tuple[FlowCount, ...] = ()
    interruptions: tuple[InterruptionView, ...] = Field(
        (), description="The traffic that the change stops or pauses, including open connections."
    )
    rule_hits: tuple[RuleHits, ...] = Field(
        (), description="The ACL rules that the change removes or narrows, with their hits on all hosts."
    )
    may_cut_connections: bool = Field(
        False, description="True if the change can cut connections, so that the hosts were asked for theirs."
    )
    absent_hosts: tuple[str, ...] = Field(
        (), description="The hosts that the plan omits because they are off for maintenance."
    )
    foreign: tuple[str, ...] = Field(
        (),
        description=(
            "The objects that other software added to vswitchctl's bridges. vswitchctl does not change "
            "these objects."
        ),
    )
    impact: ImpactView | None = Field(
        None,
        description="The impact of the change on connectivity. Null unless the request asked for the impact.",
    )
    database: str = Field(
        "",
        description=(
            "The intent database that the host uses: the UUID of a cluster, the address of a remote "
            "server, or empty for a standalone database file."
        ),
    )
    addresses: dict[str, tuple[str, ...]] = Field(
        default_factory=dict,
        description=(
            "A mapping from each interface to the new IP addresses that the interface gets from `ip: auto`."
        ),
    )
    kept: tuple[str, ...] = Field(
        (),
        description=(
            "The nodes that were added individually with `vswitchctl node set` and are not in the "
            "topology file. These nodes are not deleted."
        ),
    )
    accepted_warnings: tuple[WarningView, ...] = Field(
        (), description="The accepted warnings, which the other fields omit."
    )
    findings: tuple[str, ...] = Field(
        (), description="The warnings about the topology file in the request, with their line numbers."
    )
    finding_details: tuple[DocumentFindingView, ...] = Field(
        (), description="The fields of each of `findings`."
    )
    declared: DeclaredPlan | None = Field(
        None,
        description=(
            "A description of the change in terms of the objects and keys of the topology file. Null "
            "if the request came from the daemon of another host."
        ),
    )
    undone: tuple[UndoneGeneration, ...] = Field(
        (),
        description=(
            "The generations that were made by other means since a file was last applied, and that this "
            "document would undo. The oldest comes first."
        ),
    )

    @property
    def empty(self) -> bool:
        """Check whether applying the plan would leave the network unchanged.

        Editing a description does not count as a change. Neither does adding a topology whose devices and
        flows all exist already.
        """
        declared = self.declared.changes if self.declared is not None and self.generation else ()
        return not self.changes and not self.flows and all(change.cosmetic for change in declared)

    def located(self, host: str) -> Self:
        """Return a copy of the plan in which every entry is labelled with the given host."""
        return self.model_copy(
            update={
                "changes": tuple(change.model_copy(update={"host": host}) for change in self.changes),
                "flows": tuple(count.model_copy(update={"host": host}) for count in self.flows),
                "warning_details": tuple(warning.located(host) for warning in self.warning_details),
                "foreign": tuple(f"{host}: {text}" for text in self.foreign),
                "impact": self.impact and self.impact.located(host),
            }
        )

    def beside(self, *others: PlanView) -> Self:
        """Return a copy of this plan that also contains the changes from the plans of other hosts."""
        update: dict[str, Any] = {}
        for name in ("changes", "flows", "warning_details", "interruptions", "absent_hosts", "foreign"):
            entries = list(getattr(self, name))
            for view in others:
                entries += getattr(view, name)
            update[name] = tuple(entries)
        update["warning_details"] = merge_warnings(update["warning_details"])
        update["interruptions"] = merge_interruptions(update["interruptions"])
        update["rule_hits"] = merge_rule_hits(self.rule_hits, (view.rule_hits for view in others))
        impacts = [view.impact for view in others if view.impact is not None]
        update["impact"] = self.impact and self.impact.beside(*impacts)
        return self.model_copy(update=update)
