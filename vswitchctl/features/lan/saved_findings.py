"""Save the findings on this host's uplinks, so that a restart of the daemon ends no detour."""

from pathlib import Path
from typing import Final

from pydantic import BaseModel

from vswitchctl.drivers.saved_model import SavedModel
from vswitchctl.model.state.uplink_findings import UplinkFindings
from vswitchctl.reconcile.snapshot import UPLINK_FINDINGS, SubmittedFacts

FILE_NAME: Final = "uplink-findings.json"


class _Saved(BaseModel):
    findings: UplinkFindings


class FindingFile:
    """The file exists only while there are findings."""

    def __init__(self, state_dir: Path) -> None:
        consequence = "a restarted daemon may use a broken uplink until it has probed it again"
        self._file = SavedModel(state_dir / FILE_NAME, _Saved, consequence)

    def save(self, findings: UplinkFindings) -> None:
        self._file.save(_Saved(findings=findings) if findings else None)

    def restore(self) -> SubmittedFacts:
        saved = self._file.read()
        return {} if saved is None else {UPLINK_FINDINGS: saved.findings}
