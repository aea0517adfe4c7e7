"""The API's progress reports for operations that apply, roll back or destroy a topology."""

from enum import StrEnum
from typing import Literal

from pydantic import Field

from vswitchctl.model.views.common import View


class OperationState(StrEnum):
    RUNNING = "running"
    DONE = "done"
    FAILED = "failed"


class HostProgress(View):
    """The progress of an operation on another host."""

    host: str
    state: OperationState
    reason: str = ""
    absent: bool = Field(
        False,
        description=(
            "True if the host is off for maintenance. Its state is then 'done', although it makes the "
            "change only when it returns."
        ),
    )


class OperationView(View):
    """The progress of an operation that applies, rolls back or destroys a topology.

    `done` is the number of completed changes, and `total` is the number of planned changes. `total` can grow
    while planning is still in progress.
    """

    id: str
    topology: str
    kind: Literal["apply", "rollback", "destroy"]
    generation: int
    state: OperationState
    done: int = 0
    total: int = 0
    step: str = ""
    errors: tuple[str, ...] = ()
    seconds: float = 0.0
    by: str = Field(
        "",
        description=(
            "The caller that started the operation, such as 'uid 0' for the Unix socket or 'token NAME' "
            "for TCP."
        ),
    )
    hosts: tuple[HostProgress, ...] = Field(
        (), description="The progress of the operation on the other hosts of the topology."
    )
    findings: tuple[str, ...] = Field(
        (),
        description="The warnings about the submitted document, and about harms that could not be checked. "
        "Only the reply to the write has them.",
    )
    impact: str = Field(
        "",
        description=(
            "The path from which you can get the impact of the new generation on the traffic. Only the reply "
            "to the write has it, unless the write has changed nothing."
        ),
    )
