"""Refuse a user's write that lacks consent for one of its harms."""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass

from vswitchctl.changes.harms.harm import Harm
from vswitchctl.changes.harms.review import Review
from vswitchctl.changes.plan import Planner
from vswitchctl.changes.requests import ChangeRequest
from vswitchctl.errors import UserError
from vswitchctl.intent.topologies.concurrent_writes import refuse_outdated
from vswitchctl.intent.topologies.prepared import Basis, Prepared
from vswitchctl.model.consent import Consent
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.views.warnings import WarningView


@dataclass
class HarmGuard:
    """Checks one write, first on the hosts, and again in its transaction if another write has come first."""

    planner: Planner
    request: ChangeRequest
    consent: Consent
    ask_other_hosts: Callable[[Review], Iterable[WarningView]]
    warnings: Sequence[WarningView] = ()
    """What `check` has found."""
    _known: Stored | None = None
    _checked: Stored | None = None

    def check(self, expected_generation: int | None) -> None:
        """Raise ConsentRequired. An error of the request itself is left to the transaction."""
        self._known = self.planner.read_stored(self.request.name)
        try:
            review = self.planner.review(self.request, self._unaccepted_harms())
        except UserError:
            return
        self._checked = review.change.declared
        elsewhere = self.ask_other_hosts(review)
        self.warnings = review.mark((*review.find_here(), *elsewhere))
        if any(warning.consent for warning in self.warnings):
            refuse_outdated(self.request.name, expected_generation, self._checked.generation)
        self._require(self.warnings)

    def check_prepared(self, basis: Basis, prepared: Prepared) -> None:
        """Raise ConsentRequired for a harm that follows from the database. A transaction asks no host."""
        if self._checked is not None and self._checked.generation == basis.stored.generation:
            return
        change = self.planner.describe_prepared(basis, prepared, self._known)
        review = Review(change, (harm for harm in self._unaccepted_harms() if harm.list_risks is None))
        self._require(review.mark(review.find_here()))

    def _unaccepted_harms(self) -> list[Harm]:
        return [harm for harm in self.planner.harms if not self.consent.covers_code(harm.code)]

    def _require(self, warnings: Sequence[WarningView]) -> None:
        if any(warning.consent for warning in warnings) and not self.request.is_rollback():
            self.consent.require(warnings)
