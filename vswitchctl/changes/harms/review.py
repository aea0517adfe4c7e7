"""Find the harms of one change, and decide which warnings need consent."""

from collections.abc import Collection, Iterable, Iterator
from functools import cached_property
from hashlib import blake2b

from vswitchctl.changes.harms.harm import Harm, PlannedChange, Risk
from vswitchctl.model.views.warnings import WarningView, merge_warnings
from vswitchctl.runtime.grouping import group_by
from vswitchctl.topology.upgrade_keys import as_written


class Review:
    """Looks for some kinds of harm in one change."""

    def __init__(self, change: PlannedChange, harms: Iterable[Harm]) -> None:
        self.change = change
        self._harms = {harm.code: harm for harm in harms}

    @cached_property
    def _risks(self) -> dict[tuple[str, str], list[Risk]]:
        """Return the risks by their code and their entity."""
        risks = {}
        for code, harm in self._harms.items():
            found = harm.list_risks(self.change) if harm.list_risks else ()
            for entity, of_entity in group_by(found, lambda risk: risk.entity).items():
                risks[code, entity] = of_entity
        return risks

    def _each_risk(self) -> Iterator[tuple[str, Risk]]:
        for (code, _), risks in self._risks.items():
            yield from ((code, risk) for risk in risks)

    def other_hosts(self) -> set[str]:
        """Return the other hosts that may know of a harm."""
        return {risk.host for _, risk in self._each_risk()} - {"", self.change.loop.host}

    def find_here(self) -> list[WarningView]:
        """Return the warnings that follow from the topologies, and those that this host knows."""
        at_risk = {code for code, risk in self._each_risk() if risk.host in ("", self.change.loop.host)}
        warnings: list[WarningView] = []
        for code, harm in self._harms.items():
            if harm.list_risks is None or code in at_risk:
                warnings += harm.find(self.change)
        return warnings

    def assume(self, hosts: Collection[str]) -> list[WarningView]:
        """Return the warnings that count for hosts which cannot tell."""
        risks = (risk for _, risk in self._each_risk() if risk.host in hosts)
        return [risk.assumed.located(risk.host) for risk in risks if risk.assumed]

    def mark(self, warnings: Iterable[WarningView]) -> tuple[WarningView, ...]:
        """Set the field `consent` of the warnings whose harm the change causes."""
        marked = []
        for warning in merge_warnings(warnings):
            consent = _consent_value(warning) if self._is_caused(warning) else ""
            marked.append(warning.model_copy(update={"consent": consent}))
        return tuple(marked)

    def _is_caused(self, warning: WarningView) -> bool:
        harm = self._harms.get(warning.code)
        if harm is None or self._is_unchanged:
            return False
        if harm.list_risks is None:
            return True
        names = warning.concern.names if warning.concern else ()
        risks = self._risks.get((warning.code, warning.entity), ())
        return any(not risk.name or risk.name in names for risk in risks)

    @cached_property
    def _is_unchanged(self) -> bool:
        before = self.change.before
        if before is None or before.home != self.change.declared.home:
            return False
        return self.change.declared.topology in (before.declared, as_written(before).declared)


def _consent_value(warning: WarningView) -> str:
    names = warning.concern.names if warning.concern else ()
    subject = (warning.entity, *names) if warning.entity or names else (warning.message,)
    digest = blake2b("\0".join(subject).encode(), digest_size=4).hexdigest()
    return f"{warning.code}:{digest}"
