"""Collect the warnings that the site has without any change, and accept or withdraw them.

They come from `doctor`, and from a plan that applies each stored topology again.

Only a present warning can be accepted, and these plans never yield a warning about a single change. Errors of
`doctor`, faulty parts and the `FAULT_CODES` are refused, and are also ignored if a stored row names them.
Warnings that only the loader of a file gives cannot be accepted, because the stored topology no longer has
their cause.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial
from typing import cast

from vswitchctl.api.dependencies import PREFIX
from vswitchctl.api.fan_out import PEER_REPLY_TIMEOUT, Peers, located, outcome, parsed
from vswitchctl.api.host import Host
from vswitchctl.api.peer_plans import change_request
from vswitchctl.changes.proposal import Proposal, ProposedChange, encode_proposal
from vswitchctl.changes.refuse import validation_warnings
from vswitchctl.diagnostics.doctor.site_warnings import as_warning, is_warning, key_of
from vswitchctl.errors import Conflict, NotFound, VswitchctlError
from vswitchctl.model.state.acceptances import Acceptance, WarningKey, digest
from vswitchctl.model.state.hosts import PeerRequest
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.views.accepted_warnings import (
    AcceptRequest,
    StandingWarningsView,
    StandingWarningView,
    WarningSelection,
)
from vswitchctl.model.views.api_requests import ACTING
from vswitchctl.model.views.doctor import FindingView
from vswitchctl.model.views.plan import PlanView
from vswitchctl.model.views.warnings import WarningView
from vswitchctl.model.warning_kinds import FAULT_CODES, rank
from vswitchctl.topology.similar_names import list_some, suggest_name


class StandingWarnings:
    """The present warnings of all hosts that reply. `compared` has the results that concern several hosts."""

    def __init__(self, host: Host, peers: Peers, compared: Iterable[FindingView]) -> None:
        self._host = host
        self._peers = peers
        self._warnings = defaultdict[WarningKey, list[WarningView]](list)
        self._faults = set[WarningKey]()
        self._unknown = dict[str, str]()
        self._add_findings(compared)
        self._ask_doctors()
        for stored in host.store.read().values():
            self._plan_again(stored)

    def view(self) -> StandingWarningsView:
        acceptances = self._host.store.acceptances()
        keys = self._warnings.keys() | acceptances.keys()
        views = [self._describe(key, acceptances.get(key)) for key in keys]
        views.sort(key=lambda view: (rank(view.code), view.code, view.object))
        return StandingWarningsView(warnings=tuple(views), unknown=self._unknown)

    def accept(self, request: AcceptRequest) -> StandingWarningsView:
        """Accept the selected warnings as they are now. Raises NotFound, and Conflict for a fault."""
        known = self._warnings.keys() | self._faults
        keys = _select(known, request, "the site has no warning", self._unknown)
        faulty = sorted(key.object for key in keys if key in self._faults)
        if faulty:
            raise Conflict(
                f"'{request.code}' is a fault of {list_some(faulty)}, and a fault cannot be accepted",
                "to see its remedy, run 'vswitchctl status' or 'vswitchctl warning list'",
            )
        acceptances = [self._accept(key, request.reason) for key in keys]
        self._host.store.change_acceptances(acceptances)
        views = tuple(self._describe(acceptance.key, acceptance) for acceptance in acceptances)
        return StandingWarningsView(warnings=views, unknown=self._unknown)

    def _accept(self, key: WarningKey, reason: str) -> Acceptance:
        warnings = self._warnings[key]
        concerns = {warning.concern for warning in warnings}
        return Acceptance(
            key=key,
            concerns=() if None in concerns else tuple(filter(None, concerns)),
            facts=frozenset(digest(warning.message) for warning in warnings),
            reason=reason,
            by=ACTING.get(),
            time=datetime.now(UTC).replace(microsecond=0),
        )

    def _describe(self, key: WarningKey, acceptance: Acceptance | None) -> StandingWarningView:
        warnings = self._warnings.get(key, [])
        texts = dict[str, str]()
        for warning in warnings:  # `doctor` and a plan can give one message with different remedies.
            texts.setdefault(warning.message, warning.model_copy(update={"entity": ""}).text)
        view = StandingWarningView(
            code=key.code, object=key.object, state="open", texts=tuple(texts.values())
        )
        if key.code in FAULT_CODES:
            return view.model_copy(update={"state": "fault"})
        if acceptance is None:
            return view
        if not texts:
            state = "absent"
        elif all(map(acceptance.covers, warnings)):
            state = "accepted"
        else:
            state = "changed"
        update = {"state": state, "reason": acceptance.reason, "by": acceptance.by, "time": acceptance.time}
        return view.model_copy(update=update)

    def _ask_doctors(self) -> None:
        others = self._peers.known().keys() - {self._host.name}
        replies = self._peers.ask_all(PeerRequest(f"{PREFIX}/doctor", seconds=PEER_REPLY_TIMEOUT), others)
        self._add_findings(located(self._host.doctor(), self._host.name))
        for name, reply in replies.items():
            findings = outcome(partial(parsed, reply, FindingView))
            if isinstance(findings, VswitchctlError):
                self._unknown[name] = findings.message
            else:
                self._add_findings(findings)

    def _add_findings(self, findings: Iterable[FindingView]) -> None:
        for finding in findings:
            key = key_of(finding)
            if is_warning(finding):
                self._add(key, as_warning(finding))
            elif finding.level != "ok":
                self._faults.add(key)

    def _plan_again(self, stored: Stored) -> None:
        name = stored.topology.name
        warnings = list(validation_warnings(stored.topology))
        declared = replace(stored, topology=stored.declared)
        proposal = Proposal(stored, declared, stored, kept=())
        # The result is None only for a new topology.
        change = cast("ProposedChange", encode_proposal(proposal, with_sources=False))
        others = stored.hosts - self._unknown.keys() - {self._host.name}
        replies = self._peers.ask_all(change_request(change, PEER_REPLY_TIMEOUT), others)
        plans = {peer: outcome(partial(parsed, reply, PlanView)) for peer, reply in replies.items()}
        if stored.concerns(self._host.name):
            plans[self._host.name] = outcome(lambda: [self._host.planner.plan_change(change)])
        for peer, plan in plans.items():
            if isinstance(plan, VswitchctlError):
                self._unknown[peer] = f"topology '{name}' cannot be planned: {plan.message}"
            else:
                warnings += plan[0].warning_details
        for warning in warnings:
            self._add(WarningKey(warning.code, name, warning.entity), warning)

    def _add(self, key: WarningKey, warning: WarningView) -> None:
        self._warnings[key].append(warning)
        if key.code in FAULT_CODES:
            self._faults.add(key)


def withdraw(host: Host, selection: WarningSelection) -> StandingWarningsView:
    """Delete the selected acceptances, and return them. Raises NotFound."""
    acceptances = host.store.acceptances()
    keys = _select(acceptances, selection, "there is no accepted warning")
    host.store.change_acceptances((), keys)
    views = [StandingWarningView(code=key.code, object=key.object, state="open") for key in keys]
    return StandingWarningsView(warnings=tuple(views))


def _select(
    keys: Collection[WarningKey], selection: WarningSelection, none: str, unknown: Collection[str] = ()
) -> list[WarningKey]:
    """Return the selected keys, or raise NotFound with a message that begins with `none`."""
    with_code = sorted(key for key in keys if key.code == selection.code)
    selected = [key for key in with_code if selection.object in (None, key.object)]
    if selected:
        return selected
    message = f"{none} with the code '{selection.code}'"
    if with_code and selection.object is not None:
        message += f" about '{selection.object}'"
        remedy = suggest_name(selection.object, [key.object for key in with_code], "the objects are")
    else:
        remedy = "to see the codes and objects, run: vswitchctl warning list"
    if unknown:
        message += f", but the warnings of {list_some(sorted(unknown))} are unknown"
    raise NotFound(message, remedy)
