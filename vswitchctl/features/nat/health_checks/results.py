"""Decide from the results of probes whether a target has failed, and save the failures for a restart."""

from collections.abc import Mapping
from pathlib import Path
from typing import Final, NamedTuple

from vswitchctl.drivers.saved_model import SavedModel
from vswitchctl.model.state.target_probes import ProbeKey
from vswitchctl.model.views.health import Health
from vswitchctl.reconcile.snapshot import Fact

FILE_NAME: Final = "failed-targets.json"


class ProbeResult(NamedTuple):
    """The result of one probe. The health is `unknown` if this host could not run the probe."""

    health: Health
    reason: str = ""


class TargetState(NamedTuple):
    """The verdict on a target.

    `failure` says why the target has failed, and `error` says why this host cannot probe the target. An
    error does not change whether the target gets connections.
    """

    has_passed: bool = False
    failure: str = ""
    error: str = ""

    def after(self, previous: ProbeResult | None, result: ProbeResult) -> TargetState:
        """Return the state after a probe. A target fails or returns only if two probes in a row agree."""
        is_confirmed = previous is not None and previous.health is result.health
        if result.health is Health.OK and (is_confirmed or not self.failure):
            return TargetState(has_passed=True)
        if not is_confirmed:
            return self
        if result.health is Health.UNKNOWN:
            return self._replace(error=result.reason)
        return TargetState(failure=result.reason)


TARGET_STATES: Final = Fact[Mapping[ProbeKey, TargetState]]("results of the health checks of targets", {})


def save_failures(state_dir: Path, failures: Mapping[ProbeKey, str]) -> None:
    """Save the failed probes with their reasons. Delete the file if there are none. Raises OSError."""
    _failure_file(state_dir).store(sorted(failures.items()))


def load_failures(state_dir: Path) -> dict[ProbeKey, str]:
    """Return the saved failures. Ignore a damaged file, because the probes will find the failures again."""
    return dict(_failure_file(state_dir).read() or ())


def _failure_file(state_dir: Path) -> SavedModel[list[tuple[ProbeKey, str]]]:
    consequence = "a failed target gets connections until it is probed again"
    return SavedModel(state_dir / FILE_NAME, list[tuple[ProbeKey, str]], consequence)
