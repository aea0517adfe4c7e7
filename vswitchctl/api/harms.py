"""Collect the harms of a change from all hosts. `changes/harms/__init__.py` explains the mechanism."""

from collections.abc import Iterable, Iterator
from typing import Final

from fastapi import Request

from vswitchctl.api.dependencies import PREFIX, caller_of
from vswitchctl.api.fan_out import PEER_REPLY_TIMEOUT, Peers, peers_of
from vswitchctl.api.host import Host
from vswitchctl.api.peer_plans import PeerPlans, PlanRequest
from vswitchctl.changes.harms.review import Review
from vswitchctl.changes.proposal import Proposal
from vswitchctl.changes.requests import ChangeRequest
from vswitchctl.errors import VswitchctlError
from vswitchctl.model.consent import NEEDS_CONSENT
from vswitchctl.model.document.releases import parse_version
from vswitchctl.model.state.hosts import PeerRequest
from vswitchctl.model.views.plan import PlanView
from vswitchctl.model.views.topology import TopologyDocument
from vswitchctl.model.views.warnings import WarningView

_PLAN_QUESTION: Final = PeerRequest(f"{PREFIX}/topologies:plan", seconds=PEER_REPLY_TIMEOUT)


_UNKNOWN_CODES: Final = frozenset({"host-unreachable", "lan-not-asked"})
"""These warnings say that a harm could not be looked for."""

_RELEVANT_CODES: Final = NEEDS_CONSENT | _UNKNOWN_CODES


def ask_other_hosts(peers: Peers, review: Review) -> Iterator[WarningView]:
    """Begin to ask the other hosts that a write puts at risk. The result waits for their warnings."""
    hosts = review.other_hosts()
    if not hosts:
        return iter(())
    change = review.change
    document = TopologyDocument(topology=change.declared.declared)
    request = PlanRequest(lambda: Proposal(change.before, change.declared, change.after, kept=()))
    return _collect(PeerPlans(peers, _PLAN_QUESTION, hosts, document, request), peers, review)


def _collect(plans: PeerPlans, peers: Peers, review: Review) -> Iterator[WarningView]:
    silent = review.other_hosts()
    older = _older_hosts(peers, silent)
    for host, reply in plans.results().items():
        if isinstance(reply, VswitchctlError):
            message = f"it is unknown whether the change harms anything on host '{host}': {reply.message}"
            yield WarningView(code="host-unreachable", message=message)
        else:
            silent.remove(host)
            warnings = reply[0].located(host).warning_details
            yield from (warning for warning in warnings if warning.code in _RELEVANT_CODES)
    yield from review.assume(silent | older)


def list_unchecked(warnings: Iterable[WarningView]) -> tuple[str, ...]:
    return tuple(f"warning: {warning}" for warning in warnings if warning.code in _UNKNOWN_CODES)


def with_consent(plan: PlanView, request: Request, host: Host, asked: ChangeRequest) -> PlanView:
    """Mark the warnings of a plan without whose acceptance its write would be refused."""
    if caller_of(request).host:
        return plan
    peers = peers_of(request)
    silent = {*plan.absent_hosts, *_older_hosts(peers, peers.registered())}
    for warning in plan.warning_details:
        if warning.code == "host-unreachable":
            silent.update(warning.hosts)
    if not silent and NEEDS_CONSENT.isdisjoint(warning.code for warning in plan.warning_details):
        return plan
    review = host.planner.review(asked, host.planner.harms)
    plan = plan.with_warnings(*review.assume(silent))
    marked = review.mark(plan.warning_details)
    if any(warning.consent for warning in marked) and not asked.is_rollback():
        return plan.model_copy(update={"warning_details": marked})
    return plan


def _older_hosts(peers: Peers, names: Iterable[str]) -> set[str]:
    # Allowance for 0.14.0: its plans do not say whether a VM that loses its address is running.
    hosts = peers.registered()
    versions = {name: hosts[name].version for name in names if name in hosts and name != peers.host}
    return {name for name, version in versions.items() if parse_version(version) < parse_version("0.15.0")}
