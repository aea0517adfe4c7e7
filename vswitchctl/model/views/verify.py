"""The API's data models for `vswitchctl verify`, which compares actual and expected connectivity."""

from typing import Literal

from pydantic import Field

from vswitchctl.model.views.common import OnHost, View
from vswitchctl.model.views.flow_query import DEFAULT_TRACE_LIMIT
from vswitchctl.model.views.plan import OutsideView
from vswitchctl.model.views.trace import FaultView, Hop

TRACES_PER_PACKET = 6
"""`vswitchctl verify` sends at most this many trace commands for each packet of its limit.

A packet and its reply need two on one bridge, and about six if both endpoints have ACLs.
"""


class TrafficView(View):
    """A class of traffic: packets that all rules of the topology treat in the same way.

    The verification traces one sample packet for each class.
    """

    name: str = Field(
        description=(
            "The name of the traffic type, such as 'tcp 80' or 'icmp'. The name 'tcp other' stands for the "
            "remaining TCP ports. The name 'frame' stands for non-IP Ethernet frames."
        )
    )
    version: int = Field(description="The IP version, or 0 for frames with an unknown EtherType.")
    protocol: int
    port: int = Field(
        description="The destination port of the sample packet that is traced for this traffic class."
    )
    way: Literal["", "link-local", "nat", "other-address"] = Field(
        "",
        description=(
            "The addresses that the packets use. Empty: the primary addresses of both endpoints. "
            "`link-local`: their link-local IPv6 addresses. `nat`: a floating IP or a port forward of the "
            "destination. `other-address`: any other address that the source can send from or the "
            "destination has."
        ),
    )
    direct: tuple[int, ...] = Field(
        (),
        description="If `way` is not empty, the indexes of the same traffic between the primary addresses.",
    )


class EndpointsView(View):
    """A group of endpoints with the same policy: the same network, ACLs, routes and group memberships."""

    members: tuple[str, ...]
    tenant: str
    network: str
    acls: tuple[str, ...]
    is_source: bool = Field(True, description="False if `from` excludes the group, so that it has no row.")
    is_target: bool = Field(True, description="False if `to` excludes the group, so that it has no column.")


class CellView(View):
    """A cell of the reachability matrix, which shows what one endpoint group can send to another.

    The result applies to all endpoints of both groups. The source and destination group may be the same.
    """

    source: int = Field(description="The index of the source group in the list `groups`, starting at 0.")
    to: int
    pairs: int
    reaches: tuple[bool, ...] = Field(
        description=(
            "A list of booleans, in the same order as the list `traffic`. True means that packets of "
            "the corresponding type reach the destination."
        )
    )
    why: tuple[str, ...] = Field(
        description=(
            "For each traffic class, a keyword that explains the result, such as 'rule', 'no-rule', "
            "'route' or 'address'. With 'undecided', `reaches` is false, but an outside system or a "
            "user's controller may pass the packets on."
        )
    )
    reasons: tuple[str, ...] = Field(
        description=(
            "The reason why each type of traffic is allowed or blocked. Each reason is given for one "
            "sample pair of endpoints."
        )
    )
    sources: tuple[str | None, ...] = Field(
        description=(
            "The location of the rule or topology object that allows or blocks each type of traffic. "
            "The format is 'file:line'."
        )
    )
    selected: bool = Field(True, description="Always true, because only the selected cells are listed.")


class DifferenceView(View):
    """A packet whose actual result differs from the result that the topology specifies."""

    source: str
    to: str
    traffic: str
    expected: bool = Field(
        description=(
            "The expected result, according to the topology. True means that the packet should arrive and "
            "the reply should come back."
        )
    )
    reason: str = Field(description="The reason for the expected result, according to the topology.")
    line: str | None = Field(
        None,
        description="The 'file:line' of the rule or topology object that determines the expected result.",
    )
    shown_by: Literal["trace", "packets", "expect"]
    found: str = Field(description="A description of what actually happens to the packet.")
    decided: Hop | None = Field(
        None,
        description=(
            "The OpenFlow flow that handled the packet differently than the topology specifies. This "
            "field is set only if a packet trace found the problem."
        ),
    )


class BlockedView(View):
    """A fault, and the endpoint pairs that cannot communicate because of it."""

    fault: FaultView
    pairs: tuple[tuple[str, str], ...] = Field(
        description=(
            "The source and the destination of each blocked pair. The value 'outside' stands for a "
            "router's outside network."
        )
    )


class CounterexampleView(View):
    """A packet that violates tenant isolation, with its headers, its hops and its destination."""

    source: str
    reached: str
    packet: str
    sentence: str
    hops: tuple[Hop, ...]


class IsolationView(View):
    """The result of checking that no packet of the tenant `tenant` reaches the tenant `other`.

    The status `holds` means that the tenants are isolated. `declared` means that a router connects the
    tenants on purpose. `false` means that a packet reaches the other tenant. `unproven` means that the check
    could not be completed.
    """

    tenant: str
    other: str
    status: Literal["holds", "declared", "false", "unproven"]
    routers: tuple[str, ...] = Field(
        (), description="The routers that connect the two tenants, according to the topology."
    )
    line: str | None = Field(
        None,
        description=(
            "The place in the topology file that declares the first router in the list `routers`, as "
            "'file:line'."
        ),
    )
    traces: int = Field(
        0, description="The number of the tenant's packets that were traced, including flooded packets."
    )
    pairs: int = Field(
        0,
        description=(
            "The number of endpoint pairs that were checked. Each pair has its source in `tenant` and its "
            "destination in `other`."
        ),
    )
    lost: int = Field(
        0,
        description=(
            "The number of incomplete packet traces for the tenant. A trace is incomplete if a host or "
            "switch on the path could not be queried, or if the packet could not be followed."
        ),
    )
    mirrors: tuple[str, ...] = Field(
        (),
        description=(
            "A description of each declared mirror or sFlow collector that gives `other` copies of the "
            "traffic of `tenant`. Like a router, it gives the status `declared`."
        ),
    )
    counterexample: CounterexampleView | None = None
    reason: str = Field(
        "",
        description="If the status is `unproven`, the first reason of `unknowns`, or an undecided way.",
    )
    exposed: int = Field(
        0,
        description=(
            "The number of missing protections, such as packet filters, plus the number of ports that "
            "receive traffic from the mirrors of other programs. If the number is not 0, vswitchctl "
            "cannot prove that the tenants are isolated."
        ),
    )


class ProtectionView(OnHost):
    """The result of checking that VMs and namespaces cannot reach the host through a device or service.

    The check covers safeguards outside OpenFlow, such as the host's packet filters.
    """

    topology: str
    entity: str
    name: str = Field(description="The device, namespace or NIC that was checked.")
    kind: Literal["filter", "service", "uplink", "nic"] = Field(
        description=(
            "The kind of object that was checked. A `filter` is a packet filter that protects the "
            "host's IP stack from a device's frames. A `service` is a DHCP and DNS service, which is "
            "checked for unwanted packet forwarding. An `uplink` is an uplink that lets endpoints "
            "reach the host. A `nic` is a network card that lets endpoints reach the host."
        )
    )
    status: Literal["protected", "open", "blocked", "assumed"] = Field(
        description=(
            "The result of the check. `protected`: the host is protected from tenant traffic. `open`: "
            "the protection is missing. `blocked`: a filter drops allowed traffic. `assumed`: "
            "vswitchctl assumes that you protect the host yourself, because vswitchctl cannot do so in "
            "this configuration."
        )
    )
    reason: str = Field(
        "",
        description=(
            "An explanation of the status. For the status `assumed`, the text says what vswitchctl "
            "assumes. For `open` and `blocked`, the text describes the problem. Empty if the status is "
            "`protected`."
        ),
    )
    remedy: str = ""


class ProtectionsView(View):
    """The result of checking that a topology's endpoints have no unwanted access to any host."""

    checked: int = Field(0, description="The number of devices and services that were checked.")
    failed: tuple[ProtectionView, ...] = Field(
        (),
        description=(
            "The devices and services that failed the host protection check. This check verifies that "
            "endpoints have no unwanted access to the host."
        ),
    )


class AssumptionView(View):
    """An assumption that `vswitchctl verify` makes but cannot check."""

    kind: str = Field(
        description=(
            "A fixed identifier for a condition that the verification assumes but cannot prove. For "
            "example, `external-bridge` identifies an assumption about an external bridge."
        )
    )
    entities: tuple[str, ...] = ()
    text: str


class UnknownView(OnHost):
    """Something that `vswitchctl verify` could not examine, so that tenant isolation is not proven."""

    kind: str = Field(
        description=(
            "One of `foreign-flows`, `foreign-groups`, `third-party-app`, `unread-bridge`, "
            "`own-controller`, "
            "`incomplete-trace` and `limit`. Each kind except `limit` makes the verification fail."
        )
    )
    bridge: str = ""
    reason: str
    remedy: str = ""


class AssertionView(View):
    """An assertion of the topology file, with its result."""

    kind: Literal["never", "always"]
    text: str = Field(description="The assertion in words, such as 'never from network web to network db'.")
    description: str = ""
    line: str | None = Field(None, description="The 'file:line' of the assertion.")
    status: Literal["holds", "broken", "undecided"]
    reason: str = Field("", description="If the assertion does not hold, an example packet and its cause.")
    assumption: str = Field("", description="A condition of the result that the file cannot prove.")
    remedy: str = ""
    rule_line: str | None = Field(
        None, description="The 'file:line' of the rule or object that decides about the example packet."
    )


class ProofView(View):
    """The test coverage of a `vswitchctl verify` run.

    A test case is one class of traffic between two endpoints. The field `asked` is the number of tested
    cases, and the field `of` is the number of possible cases.
    """

    asked: int
    of: int
    traces: int = Field(description="The number of trace commands that were sent to ovs-vswitchd.")
    sample: str = Field(
        "",
        description="A description of how the sample was chosen, if only a sample of the packets was traced.",
    )
    untraced_endpoints: tuple[str, ...] = Field(
        (), description="The selected endpoints from or to which no unicast packet was traced."
    )
    untraced_links: tuple[str, ...] = Field(
        (), description="The links between Open vSwitch bridges over which no unicast packet was traced."
    )
    unproven: tuple[str, ...] = Field(
        (), description="The checks that could not be run, each with the reason."
    )
    beyond: int = Field(
        0,
        description=(
            "The number of incomplete packet traces in the reachability matrix. A trace is incomplete "
            "if a host or switch on the path could not be queried, or if the packet could not be followed."
        ),
    )


class ProbeView(View):
    """The result of testing connectivity with real packets, sent from a topology's network namespaces.

    `asked` counts the probes that were sent. `answered` counts the probes that got a reply, and
    `blocked` those that got none because the topology does not allow them.
    """

    asked: int
    answered: int
    blocked: int = 0
    sample: str = ""
    unasked: tuple[str, ...] = ()


class VerifyView(View):
    """The result of a verification.

    The result shows the connectivity that the topology specifies, and whether the installed flows provide
    that connectivity.
    """

    topology: str
    generation: int
    status: str = Field(
        description=(
            "The status of the topology. If the status is not in-sync, differences may come from changes "
            "that are still being applied."
        )
    )
    traffic: tuple[TrafficView, ...]
    groups: tuple[EndpointsView, ...]
    cells: tuple[CellView, ...]
    differences: tuple[DifferenceView, ...]
    isolation: tuple[IsolationView, ...]
    proof: ProofView
    outside: tuple[OutsideView, ...] = Field(
        (),
        description=(
            "The endpoints that can reach an outside network through NAT, or that can be reached from an "
            "outside network."
        ),
    )
    probe: ProbeView | None = Field(
        None,
        description=(
            "The result of the test with real packets. This field appears only in the output of "
            "`vswitchctl verify --probe`."
        ),
    )
    protections: ProtectionsView = ProtectionsView()
    assumptions: tuple[AssumptionView, ...] = ()
    unknowns: tuple[UnknownView, ...] = Field(
        (), description="The flows, groups and packets that the verification could not examine."
    )
    assertions: tuple[AssertionView, ...] = Field(
        (), description="The results of `expect.never` and `expect.always`, whichever endpoints are traced."
    )
    blocked: tuple[BlockedView, ...] = Field((), description="The faults that block allowed traffic.")
    other_faults: tuple[FaultView, ...] = Field(
        (),
        description=(
            "Other faults that cause packet loss in the topology. The verified endpoint pairs are not "
            "affected by these faults."
        ),
    )
    mirror_ports: tuple[str, ...] = Field(
        (),
        description=(
            "The ports of the topology that receive mirrored traffic. The list covers only port "
            "mirroring that was configured in Open vSwitch without vswitchctl."
        ),
    )
    unresolved: tuple[str, ...] = Field(
        (),
        description=(
            "The IP addresses whose MAC address the switch has not learned yet. These addresses do not "
            "count as failures."
        ),
    )

    @property
    def holds(self) -> bool:
        """Check whether the network behaves as the topology specifies.

        The result is also false if a host or switch could not be queried, or has flows of unknown effect.
        """
        leaks = any(check.status == "false" for check in self.isolation)
        unproven = (
            self.proof.beyond or self.isolation_lost or self.protections.failed or self.has_unknown_flows
        )
        broken = any(assertion.status != "holds" for assertion in self.assertions)
        return not (self.differences or self.blocked or self.mirror_ports or leaks or unproven or broken)

    @property
    def has_unknown_flows(self) -> bool:
        """Check whether something is unknown for a reason other than a limit on the number of packets."""
        return any(unknown.kind != "limit" for unknown in self.unknowns)

    @property
    def isolation_lost(self) -> bool:
        """Check whether tenant isolation is unproven because a host or switch could not be queried."""
        return any(check.status == "unproven" and check.lost for check in self.isolation)


class VerifyFinding(View):
    """A sentence about the result. The verification has failed if one has the severity 'failed'."""

    severity: str
    reason: str
    remedy: str = ""


class VerifyProgress(View):
    """The progress of a verification.

    `done` and `total` count packets, and `traces` counts the commands to ovs-vswitchd. `total` is 0 until the
    packets are chosen, and grows if some are traced again over further equal paths. The last progress report
    contains the result.
    """

    done: int
    total: int
    traces: int = 0
    result: VerifyView | None = None
    findings: tuple[VerifyFinding, ...] = ()


class VerifyRequest(View):
    """A request to verify a topology.

    `source` and `to` can each name an endpoint, a node, a network or a tenant. By default, all endpoints are
    verified.
    """

    topology: str
    source: str | None = None
    to: str | None = None
    limit: int = Field(DEFAULT_TRACE_LIMIT, ge=1)
