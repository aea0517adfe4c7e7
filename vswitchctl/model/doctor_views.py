"""Findings of `doctor`, the health check of a host, as the API and the command line show them. No I/O."""

from __future__ import annotations

from typing import Literal

from pydantic import Field

from vswitchctl.model.views import OnHost

Level = Literal["ok", "warning", "error"]
Area = Literal[
    "daemon", "switch", "database", "files", "certificates", "kernel", "paths", "foreign", "libvirt"
]


class FindingView(OnHost):
    """The result of one check. error: something does not work, or is open to others."""

    area: Area
    check: str = Field(description="what was looked at, in a word or two")
    level: Level
    found: str
    remedy: str = Field("", description="what to do; '' where nothing is wrong")
    topology: str = ""
    entity: str = ""
    source: str | None = Field(None, description="'file:line' of the entity, where known")
    cause: str = Field(
        "", description="The cause of the fault, if this result comes from the health monitor."
    )
