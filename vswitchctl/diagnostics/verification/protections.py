"""Check a topology's safeguards outside OpenFlow, such as packet filters, on all hosts."""

from collections.abc import Iterable, Set
from typing import NamedTuple

from vswitchctl.cluster.daemons.peers import Peers
from vswitchctl.diagnostics.tracing.hosts import API
from vswitchctl.errors import VswitchctlError
from vswitchctl.model.document.placement import is_here, is_switch, placement
from vswitchctl.model.entity_id import Section
from vswitchctl.model.state.hosts import PeerRequest
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.views.verify import AssumptionView, ProtectionsView, ProtectionView


class SiteProtections(NamedTuple):
    """The status of the hosts' safeguards, such as packet filters.

    If a host could not be checked, the field `unread` has a warning about that host.
    """

    views: tuple[ProtectionView, ...]
    unread: tuple[AssumptionView, ...]

    @property
    def summary(self) -> ProtectionsView:
        """Return how many host safeguards (such as packet filters) were checked, and which failed."""
        checked = [view for view in self.views if view.status != "assumed"]
        failed = tuple(view for view in checked if view.status != "protected")
        return ProtectionsView(checked=len(checked), failed=failed)


def site_protections(
    stored: Stored, host: str, local: Iterable[ProtectionView], peers: Peers | None, silent: Set[str]
) -> SiteProtections:
    """Collect the status of safeguards, such as packet filters, from all hosts of a topology.

    Hosts that are already known to be unreachable (`silent`) are not queried.
    """
    name = stored.topology.name
    views = [view.model_copy(update={"host": host}) for view in local if view.topology == name]
    places = set(placement(stored.topology).values())
    remote_hosts = {
        place or stored.home
        for place in places
        if not is_switch(place) and not is_here(place, host, stored.home)
    }
    request = PeerRequest(f"{API}/protections", (("topology", name),))
    replies = {} if peers is None else peers.ask_all(request, remote_hosts - silent)
    reasons = dict.fromkeys(remote_hosts - replies.keys(), "the host's daemon does not reply")
    for remote_host, reply in replies.items():
        try:
            views += [ProtectionView.model_validate_json(line) for line in reply.result().lines()]
        except VswitchctlError as error:
            reasons[remote_host] = error.message
    unread = tuple(
        AssumptionView(
            kind="unchecked-host",
            entities=(Section.HOSTS.id(remote_host),),
            text=(
                f"Host '{remote_host}' is assumed to protect its own IP stack. The protection could not be "
                f"checked: {reason}."
            ),
        )
        for remote_host, reason in sorted(reasons.items())
    )
    return SiteProtections(tuple(views), unread)
