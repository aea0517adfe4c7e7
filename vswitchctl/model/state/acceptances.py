"""An operator's acceptance of a warning, and the rule that decides which warnings it covers."""

from collections.abc import Mapping
from datetime import datetime
from hashlib import sha256
from typing import NamedTuple

from pydantic import BaseModel, ConfigDict

from vswitchctl.model.concerns import Concern
from vswitchctl.model.views.warnings import WarningView
from vswitchctl.model.warning_kinds import FAULT_CODES


class WarningKey(NamedTuple):
    """The code and the object of a warning. The object is a part of a topology, a topology or a host."""

    code: str
    topology: str = ""
    entity: str = ""
    host: str = ""

    @property
    def object(self) -> str:
        return "/".join(filter(None, (self.topology, self.entity))) or self.host or "site"


class Acceptance(BaseModel):
    """`concerns` has the accepted facts, and is empty unless all warnings of the key have stated theirs.

    `facts` has a digest of each accepted message, which is all that release 0.11.0 stores and compares.
    """

    model_config = ConfigDict(frozen=True, defer_build=True)

    key: WarningKey
    facts: frozenset[str]
    reason: str
    by: str
    time: datetime
    concerns: tuple[Concern, ...] = ()

    def covers(self, warning: WarningView) -> bool:
        if warning.concern and self.concerns:
            return any(accepted.covers(warning.concern) for accepted in self.concerns)
        # Without facts on both sides, only the very same message is known to be no worse.
        return digest(warning.message) in self.facts


Acceptances = Mapping[WarningKey, Acceptance]


def digest(message: str) -> str:
    return sha256(message.encode(errors="replace")).hexdigest()[:16]


def accepted_reason(acceptances: Acceptances, key: WarningKey, warning: WarningView) -> str:
    """Return the reason with which a warning was accepted, or '' if it must be shown."""
    acceptance = acceptances.get(key)
    if acceptance is None or key.code in FAULT_CODES or not acceptance.covers(warning):
        return ""
    return acceptance.reason
