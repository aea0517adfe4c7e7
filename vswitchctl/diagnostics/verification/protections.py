"""Collect the protections of a topology from all of its hosts, for a verification."""

from __future__ import annotations

from collections.abc import Iterable, Set
from typing import NamedTuple

from vswitchctl.cluster.peers import Peers
from vswitchctl.diagnostics.tracing.hosts import API
from vswitchctl.errors import VswitchctlError
from vswitchctl.model.document.placement import is_here, is_switch, placement
from vswitchctl.model.state.hosts import Question
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.views.verify import AssumptionView, ProtectionsView, ProtectionView


class SiteProtections(NamedTuple):
    """The reported protections. `unread` has an assumption for each host that did not report."""

    views: tuple[ProtectionView, ...]
    unread: tuple[AssumptionView, ...]

    @property
    def summary(self) -> ProtectionsView:
        """Return the number of checked protections, and the protections that are not in order."""
        checked = [view for view in self.views if view.status != "assumed"]
        failed = tuple(view for view in checked if view.status != "protected")
        return ProtectionsView(checked=len(checked), failed=failed)


def site_protections(
    stored: Stored, host: str, local: Iterable[ProtectionView], peers: Peers | None, silent: Set[str]
) -> SiteProtections:
    """Return the protections of a topology on this host and on its other hosts.

    `local` contains the protections of this host. The hosts in `silent` have already failed to reply during
    this verification, and are not asked again.
    """
    name = stored.topology.name
    views = [view.model_copy(update={"host": host}) for view in local if view.topology == name]
    places = set(placement(stored.topology).values())
    others = {
        place or stored.home
        for place in places
        if not is_switch(place) and not is_here(place, host, stored.home)
    }
    question = Question(f"{API}/protections", (("topology", name),))
    replies = {} if peers is None else peers.ask_all(question, others - silent)
    reasons = dict.fromkeys(others - replies.keys(), "the host's daemon does not reply")
    for other, reply in replies.items():
        try:
            views += [ProtectionView.model_validate_json(line) for line in reply.result().lines()]
        except VswitchctlError as error:  # An earlier release lacks this API route and the protections.
            reasons[other] = error.message
    unread = tuple(
        AssumptionView(
            kind="unchecked-host",
            entities=(f"hosts/{other}",),
            text=(
                f"Host '{other}' is assumed to protect its own IP stack. The protection could not be "
                f"checked: {reason}."
            ),
        )
        for other, reason in sorted(reasons.items())
    )
    return SiteProtections(tuple(views), unread)
