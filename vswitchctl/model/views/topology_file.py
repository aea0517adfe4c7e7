"""The API reply that contains the text of a topology file."""

from __future__ import annotations

from pydantic import Field

from vswitchctl.model.views.common import View


class TopologyFileView(View):
    """The text of one generation of a topology, as a YAML file."""

    topology: str
    generation: int
    file: str = Field(description="The name under which the file was applied, or a generated name.")
    text: str
    original: bool = Field(
        description="True for the text of the applied file. False for text that was regenerated."
    )
    reason: str = Field("", description="A sentence that explains why the text was regenerated.")
    lines: dict[str, int] = Field(
        default_factory=dict,
        description="For regenerated text, the line of `text` for each 'file:line' that other replies cite.",
    )
    standalone_nodes: tuple[str, ...] = Field(
        (), description="The nodes that were added individually, and that the text does not contain."
    )
