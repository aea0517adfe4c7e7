"""Describe a finding in a topology file, without the slow import of that file's model."""

from collections.abc import Iterable
from typing import Self

from pydantic import Field

from vswitchctl.model.concerns import Concern
from vswitchctl.model.views.common import View


class DocumentFindingView(View):
    """An error, a warning or a note about a topology document."""

    severity: str = Field(
        description=(
            "The severity of the message: 'error' or 'warning'. Messages in the field `notes` always have "
            "the severity 'note'."
        )
    )
    file: str
    line: int = Field(0, description="The line number in the file, or 0 if the line is unknown.")
    path: str = Field(
        "", description="The path of the affected key, such as 'nodes.web1.interfaces.eth0.ip'."
    )
    message: str
    remedy: str = ""
    concern: Concern | None = Field(None, description="The facts that matter, if they are known.")

    @classmethod
    def of_all(cls, findings: Iterable[object]) -> tuple[Self, ...]:
        return tuple(cls.model_validate(finding, from_attributes=True) for finding in findings)
