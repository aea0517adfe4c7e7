"""The API view of a link that is held down for a rehearsal."""

from datetime import datetime

from pydantic import Field

from vswitchctl.model.views.common import View


class LinkHoldView(View):
    """Says whether a link is held down, and what its hold cuts."""

    topology: str
    name: str = Field(description="The name of the link, such as 'leaf1--spine1'.")
    held: bool
    splits: tuple[str, ...] = Field(
        (),
        description="The networks that have no other path, so that the hold cuts or would cut their traffic.",
    )
    held_at: datetime | None = Field(
        None,
        description="When this request took the link down. Null unless it ends on the answering host.",
    )
