"""The API requests and replies for reading and editing the text of a topology file."""

from typing import Any, Literal, Self

from pydantic import Field, StrictInt, model_validator

from vswitchctl.model.views.common import RequestBody, View
from vswitchctl.model.views.document_findings import DocumentFindingView

MAX_EDITS = 1000


class StarterView(View):
    """A proposed topology file with a network for VMs."""

    file: str
    text: str
    checks: tuple[str, ...] = Field((), description="The guesses that you must check before you apply it.")


class TopologyFileView(View):
    """The text of one generation of a topology, as a YAML file."""

    topology: str
    generation: int
    file: str = Field(description="The name under which the file was applied, or a generated name.")
    text: str
    original: bool = Field(
        description=(
            "True for the text of the applied file, which includes all later changes. False for text that "
            "was regenerated."
        )
    )
    reason: str = Field("", description="A sentence that explains why the text was regenerated.")
    lines: dict[str, int] = Field(
        default_factory=dict,
        description=(
            "The line of `text` for each 'file:line' that other replies cite. Empty if they cite the lines "
            "of this text."
        ),
    )
    standalone_nodes: tuple[str, ...] = Field(
        (), description="The nodes that were added individually, and that the text does not contain."
    )


class FileEdit(RequestBody):
    """One change to the data of a topology file."""

    op: Literal["add", "set", "remove", "insert", "move"] = Field(
        description=(
            "'add' creates the key at `path`, which must be new. 'set' creates or replaces a key, or "
            "replaces an item. 'remove' deletes a key or an item, which must exist. 'insert' adds an item to "
            "the list at `path`. 'move' gives the item at `path` another position."
        )
    )
    path: tuple[StrictInt | str, ...] = Field(
        min_length=1,
        max_length=16,
        fail_fast=True,
        description="The keys and the list positions that lead to the value. Positions count from 0.",
    )
    value: Any = Field(
        None, description="The new value, in the syntax of the file. 'set' with null deletes an optional key."
    )
    index: int | None = Field(
        None, ge=0, description="The new position of the item. Default for 'insert': the end of the list."
    )

    @model_validator(mode="after")
    def _is_complete(self) -> Self:
        if self.op in ("add", "insert") and self.value is None:
            raise ValueError(f"'{self.op}' needs a value")
        if self.op == "move" and self.index is None:
            raise ValueError("'move' needs an index")
        return self


class FileEdits(RequestBody):
    """Changes to the current text of a topology. Each edit sees the result of the one before."""

    edits: tuple[FileEdit, ...] = Field(max_length=MAX_EDITS, fail_fast=True)
    generation: int | None = Field(
        None,
        ge=1,
        description="The generation that the edits refer to. The request fails if it is not the current one.",
    )


class EditedFileView(View):
    """The text of a topology before and after some edits. Nothing has been stored."""

    before: TopologyFileView
    text: str
    findings: tuple[DocumentFindingView, ...] = Field(
        (), description="The errors and the warnings of the new text, each with the path of its key."
    )
