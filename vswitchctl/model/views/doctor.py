"""API views of the results of `vswitchctl doctor`, which checks the setup of a host."""

from typing import Annotated, Literal

from pydantic import Field

from vswitchctl.model.concerns import Concern
from vswitchctl.model.views.common import OR_LATER_VALUE, OnHost

Level = Literal["ok", "warning", "error"]
Area = Literal[
    "daemon", "switch", "database", "files", "certificates", "kernel", "paths", "foreign", "libvirt"
]


class FindingView(OnHost):
    """The result of one check of `vswitchctl doctor`.

    The level `error` means that something does not work, or is exposed to unauthorized access.
    """

    area: Annotated[Area, OR_LATER_VALUE]
    check: str = Field(description="The short name of the check.")
    level: Level
    found: str
    remedy: str = Field(
        "", description="The action that fixes the problem. Empty if the check found no problem."
    )
    topology: str = ""
    entity: str = ""
    source: str | None = Field(
        None, description="The 'file:line' that declares the affected topology object, if known."
    )
    cause: str = Field(
        "", description="The cause of the fault, if the result concerns a faulty part of the network."
    )
    code: str = Field("", description="The code by which a warning is accepted.")
    accepted: str = Field("", description="The reason with which the warning was accepted, if it was.")
    members: tuple[str, ...] = Field((), description="The addresses of the unreachable database servers.")
    concern: Concern | None = Field(None, description="The facts that matter, if they are known.")
