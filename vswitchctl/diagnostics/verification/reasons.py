"""Say in keywords and in sentences why `verify` expects a packet to arrive or not."""

from enum import StrEnum
from typing import NamedTuple

from vswitchctl.model.entity_id import Section, split_entity
lazy from vswitchctl.diagnostics.verification.endpoint import Endpoint
lazy from vswitchctl.reachability.filters import Entry


class Why(StrEnum):
    """The reason for a verdict. All values except `REACHES` and `UNDECIDED` name the cause of a drop."""

    REACHES = "reaches"
    RULE = "rule"
    NO_RULE = "no-rule"
    ADDRESS = "address"
    ROUTE = "route"
    NEXT_HOP = "next-hop"
    TENANT = "tenant"
    NETWORK = "network"
    ROUTER = "router"
    CUT = "cut"
    SECURITY = "security"
    UNDECIDED = "undecided"


class PairVerdict(NamedTuple):
    """A prediction of whether a packet and its reply pass between two endpoints.

    - `entity` names the responsible ACL, router, controller's bridge or interface, such as 'acls/web'.
    - `rule` is the number of the matching ACL rule, or 0 if there is none.
    - `back` is true if only the reply is dropped.
    - `at_source` is true if the drop happens at the endpoint that opens the connection.
    - `is_relayed` is true if an exit host passes the packet from one router to another.
    """

    reaches: bool
    why: Why
    entity: str = ""
    rule: int = 0
    back: bool = False
    at_source: bool = False
    is_relayed: bool = False

    @property
    def is_left_open(self) -> bool:
        return self.why is Why.UNDECIDED and bool(self.entity)

    def by_rule(self, entry: Entry) -> PairVerdict:
        why = Why.REACHES if entry.allows else Why.RULE
        return self._replace(why=why, entity=Section.ACLS.id(entry.acl), rule=entry.number)


def deciding_entity(verdict: PairVerdict, source: Endpoint, to: Endpoint) -> str:
    """Return the topology object that allows or blocks a packet, such as 'acls/web'."""
    if verdict.entity:
        return verdict.entity
    endpoint = source if verdict.at_source else to
    if verdict.why in (Why.TENANT, Why.NETWORK, Why.UNDECIDED):
        return Section.NETWORKS.id(to.network)
    return "" if verdict.reaches else Section.INTERFACES.id(endpoint.end)


def explain_verdict(verdict: PairVerdict, source: Endpoint, to: Endpoint) -> str:
    """Explain a verdict in a few words, such as 'rule 3 of ACL web denies the packet'."""
    packet = "the reply" if verdict.back else "the packet"
    endpoint = source if verdict.at_source else to
    name = split_entity(verdict.entity).name
    allowed_by_rule = f"allowed by rule {verdict.rule} of ACL {name}"
    if verdict.why in (Why.TENANT, Why.NETWORK) and verdict.entity:
        return f"router {name} forwards only IP packets"
    if verdict.is_left_open and Section.INTERFACES.has(verdict.entity):
        return f"the file does not say which address endpoint {name} has"
    by_controller = f"the controller of bridge {name} decides"
    by_outside = f"{packet} arrives only if an outside system sends it back in"
    sentences = {
        Why.REACHES: allowed_by_rule if verdict.rule else "nothing blocks the packet",
        Why.RULE: f"rule {verdict.rule} of ACL {name} denies {packet}",
        Why.NO_RULE: f"no ACL rule of endpoint {endpoint.end} allows {packet}",
        Why.ADDRESS: "at least one of the two endpoints has no address of this IP version",
        Why.ROUTE: f"endpoint {endpoint.end} has no route for {packet}",
        Why.NEXT_HOP: (
            f"endpoint {endpoint.end} sends the traffic ({packet}) to a next hop that is not on the path to "
            "the destination"
        ),
        Why.TENANT: (
            f"the destination belongs to another tenant ({to.tenant}), and no router connects the two tenants"
        ),
        Why.NETWORK: f"no router connects networks {source.network} and {to.network}",
        Why.ROUTER: f"router {name} does not route the traffic ({packet}) to the destination endpoint",
        Why.CUT: "no links connect the two endpoints",
        Why.SECURITY: f"port security allows only a DHCP server to send {packet}",
        Why.UNDECIDED: by_controller if verdict.is_left_open else by_outside,
    }
    return sentences[verdict.why]
