"""The status of a whole site: its problems, grouped by cause."""

from __future__ import annotations

from typing import Literal

from pydantic import Field

from vswitchctl.model.health import HealthView
from vswitchctl.model.views import View


class ProblemView(View):
    """One cause, together with the faults that follow from it."""

    cause: str = Field(description="An identifier that stays the same while the problem lasts.")
    kind: str = Field(description="The kind of the faulty part, 'sync', or 'doctor' for an error of doctor.")
    severity: Literal["down", "degraded", "unknown"]
    reason: str
    remedy: str
    hosts: tuple[str, ...] = Field((), description="The hosts that observe the problem.")
    topology: str = ""
    entity: str = ""
    source: str | None = Field(None, description="The 'file:line' that declares the entity, if it is known.")
    consequences: tuple[str, ...] = Field((), description="Other faults that have this cause.")


class PartCount(View):
    """The number of parts of one kind, by their health."""

    kind: str
    total: int
    working: int
    faulty: int
    inactive: int = 0
    unchecked: int = 0


class StatusView(View):
    """The answer to the question whether everything in the site is all right."""

    healthy: bool = Field(description="True if there is no problem.")
    problems: tuple[ProblemView, ...] = Field((), description="The most severe problem is first.")
    topologies: int = 0
    topologies_in_sync: int = 0
    parts: tuple[PartCount, ...] = ()
    unchecked: tuple[HealthView, ...] = Field((), description="The parts that cannot be observed.")
    warnings: int = Field(0, description="The number of warnings of doctor, which are not problems.")
