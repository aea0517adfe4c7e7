"""Send plan (dry run) requests to the daemons of other hosts, and read their requests.

If possible, a request contains only the changes instead of the complete topology document.
"""

from collections.abc import Callable, Collection, Mapping
from concurrent.futures import Future
from dataclasses import dataclass, replace
from functools import cached_property, partial
from typing import Annotated, Final

from fastapi import Depends, Request
from pydantic import BaseModel, ValidationError

from vswitchctl.api.dependencies import PREFIX, HostDep, WaitingDep, caller_of, in_thread
from vswitchctl.api.fan_out import Peers, outcome, parsed
from vswitchctl.api.topology_parsing import FileName, read_document
from vswitchctl.changes.proposal import Proposal, ProposedChange, encode_proposal
from vswitchctl.cluster.daemons.api_errors import Reply
from vswitchctl.diagnostics.doctor.hosts import group_hosts_by_cluster
from vswitchctl.errors import Forbidden, RetryableError, UserError, VswitchctlError
from vswitchctl.model.bounded_validation import validate_json
from vswitchctl.model.document.node_index import nodes_of_type
from vswitchctl.model.document.nodes import Overlay
from vswitchctl.model.state.hosts import PeerRequest
from vswitchctl.model.views.plan import PlanView
from vswitchctl.model.views.topology import TopologyDocument
from vswitchctl.topology.plain_tunnels import with_plain_tunnels_stated, without_link_encryption

JSON_HEADERS: Final = {"content-type": "application/json"}

CHANGE_HEADER: Final = "vswitchctl-validated-change"
"""This header marks a plan request whose body is a `ProposedChange`.

A client's request with `?host=NAME` arrives with the certificate of the forwarding host. The proxy must
therefore never forward this header, or the client could skip validation.
"""

PeerPlan = list[PlanView] | VswitchctlError
"""The reply of one host: its error, or its plan in a list of one item, as `parsed` returns it."""


@dataclass(frozen=True, slots=True)
class PlanRequest:
    """The options of a plan request, and a function that returns the proposed topology."""

    propose: Callable[[], Proposal]
    flows: bool = False
    impact: bool = False


class PeerPlans:
    """Requests the plans of other hosts. The constructor starts the requests.

    If possible, a host gets only the `change`. The other hosts get `body`, which is the whole document, and
    so does a host that cannot use the change. `question` gives the path, the query and the timeout for it.
    """

    def __init__(
        self,
        peers: Peers,
        question: PeerRequest,
        hosts: Collection[str],
        body: BaseModel | None,
        change: PlanRequest | None,
    ) -> None:
        self._question = question
        self._body = body
        self._peers = peers
        # `_send_change` stores the 'file:line' locations here if it leaves them out of the request.
        self._sources: Mapping[str, str] = {}
        self._change_replies = {} if change is None else self._send_change(hosts, change)
        self._document_replies = self._send_document(set(hosts) - self._change_replies.keys())

    def results(self) -> dict[str, PeerPlan]:
        """Wait for all hosts, and return the plan or the error of each host."""
        plans = dict[str, PeerPlan]()
        refusing_hosts = set[str]()
        replies = _collect(self._change_replies)
        same_database = self._hosts_with_same_database(replies)
        for host, reply in replies.items():
            if isinstance(reply, RetryableError):
                plans[host] = reply
            elif not isinstance(reply, VswitchctlError) and host in same_database:
                plan = reply[0]
                plans[host] = [self._with_sources(plan)]
            else:
                # The host has a different topology version or database, or has rejected the change.
                # Send the whole document, so that the host's error messages can include line numbers.
                refusing_hosts.add(host)
        plans |= _collect({**self._document_replies, **self._send_document(refusing_hosts)})
        return dict(sorted(plans.items()))

    def _hosts_with_same_database(self, replies: Mapping[str, PeerPlan]) -> set[str]:
        """Return the hosts that use this host's database, either directly or through a relay.

        A member of a cluster reports the UUID of the database, whereas a client reports the addresses of its
        servers. Hosts can therefore share a database even if they report different values.
        """
        hosts = self._peers.registered()
        local_name = self._peers.host
        if local_name not in hosts:
            return set()
        databases = {
            host: reply[0].database
            for host, reply in replies.items()
            if not isinstance(reply, VswitchctlError)
        }
        databases[local_name] = hosts[local_name].database
        with_equal_value = {host for host, database in databases.items() if database == databases[local_name]}
        database_and_address = {
            host: (database, hosts[host].address) for host, database in databases.items() if host in hosts
        }
        for cluster_hosts in group_hosts_by_cluster(database_and_address).values():
            if local_name in cluster_hosts:
                return with_equal_value.union(cluster_hosts)
        return with_equal_value

    def _send_change(self, hosts: Collection[str], change: PlanRequest) -> Mapping[str, Future[Reply]]:
        """Send the change to the hosts that have ever connected, and return their pending replies."""
        registered = self._peers.registered().keys() & hosts
        if not registered:
            return {}
        proposal = change.propose()
        body = encode_proposal(proposal, with_sources=change.flows)
        if body is None:
            return {}
        # If the request omits the 'file:line' locations, keep them for `_with_sources`.
        self._sources = {} if change.flows else proposal.candidate.sources
        question = change_request(body, self._question.seconds, flows=change.flows, impact=change.impact)
        return self._peers.ask_all(question, registered)

    def _send_document(self, hosts: Collection[str]) -> Mapping[str, Future[Reply]]:
        return self._peers.ask_all(self._document_request, hosts) if hosts else {}

    @cached_property
    def _document_request(self) -> PeerRequest:
        # Do not send default values, because older daemons reject fields that they do not know.
        # `exclude_unset` would omit nothing, because every field of a stored topology is set.
        body = self._body
        if isinstance(body, TopologyDocument):  # Allowance for 0.14.0: it does not know this key of a link.
            body = body.model_copy(update={"topology": without_link_encryption(body.topology)})
        content = b"" if body is None else body.model_dump_json(exclude_defaults=True).encode()
        headers = JSON_HEADERS if content else {}
        return replace(self._question, method="POST", headers=headers, content=content, tenant="")

    def _with_sources(self, plan: PlanView) -> PlanView:
        """Add the 'file:line' location to each change in another host's plan.

        The other host does not receive the locations, because inserting one line changes most of them.
        """
        if not self._sources:
            return plan
        changes = tuple(
            change.model_copy(update={"source": self._sources.get(change.entity)}) for change in plan.changes
        )
        return plan.model_copy(update={"changes": changes})


def change_request(
    body: ProposedChange, seconds: float, *, flows: bool = False, impact: bool = False
) -> PeerRequest:
    query = (("flows", str(flows).lower()), ("impact", str(impact).lower()))
    headers = {**JSON_HEADERS, CHANGE_HEADER: "1"}
    content = body.model_dump_json().encode()
    return PeerRequest(f"{PREFIX}/topologies:plan", query, "POST", headers, content, seconds=seconds)


def _collect(replies: Mapping[str, Future[Reply]]) -> dict[str, PeerPlan]:
    return {host: outcome(partial(parsed, reply, PlanView)) for host, reply in replies.items()}


def _with_stated_encryption(document: TopologyDocument) -> TopologyDocument:
    # Allowance for 0.14.0: its daemon leaves 'encryption: none' out of the documents that it sends.
    topology = with_plain_tunnels_stated(document.topology)
    stated = {
        name: overlay.model_copy(update={"encryption": "none"})
        for name, overlay in nodes_of_type(topology, Overlay).items()
        if overlay.encryption is None
    }
    if stated:
        topology = topology.model_copy(update={"nodes": topology.nodes | stated})
    return document.model_copy(update={"topology": topology})


async def _read_plan_body(
    request: Request, waiting: WaitingDep, host: HostDep, file: FileName = "topology"
) -> TopologyDocument | ProposedChange:
    if CHANGE_HEADER not in request.headers:
        document = await read_document(request, waiting, host, file)
        return _with_stated_encryption(document) if caller_of(request).host else document
    remedy = "send the complete topology instead"
    if not caller_of(request).host:
        raise Forbidden("only the daemon of another host may request the plan of a change set", remedy)
    try:
        return await in_thread(waiting, partial(validate_json, ProposedChange, await request.body()))
    except ValidationError as error:
        raise UserError(f"the proposed change is malformed: {error.errors()[0]['msg']}", remedy) from error


PlanBodyDep = Annotated[TopologyDocument | ProposedChange, Depends(_read_plan_body)]
