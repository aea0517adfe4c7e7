"""Define the OpenFlow pipeline stages, to which plugins can add tables (docs/design/pipeline.md)."""

from collections.abc import Iterable
from enum import Enum

__all__ = ["Stage"]


class Stage(Enum):
    """A group of OpenFlow tables with one task, such as routing. Stages are listed in pipeline order.

    `entry_id` is the number of the built-in table at which the stage starts. `free_ids` lists the table
    numbers that are available to plugins. A plugin's tables run before the stage's built-in tables.
    """

    PORT_SECURITY = 10, range(8, 10)
    ARP_ND = 20, range(14, 20)
    OUTBOUND_QOS = 30, range(22, 30)
    OUTBOUND_ACL = 40, range(33, 40)
    ROUTING = 60, (56, 59)
    SWITCHING = 80, (*range(71, 76), 78, 79)
    INBOUND_ACL = 90, range(88, 90)
    INBOUND_QOS = 110, range(106, 110)
    OUTPUT = 120, range(112, 120)

    def __init__(self, entry_id: int, free_ids: Iterable[int]) -> None:
        self.entry_id = entry_id
        self.free_ids = tuple(free_ids)


# The stages are visited from last to first, so that a nearer stage overwrites the entry of a later one.
STAGE_AHEAD = {table_id: stage for stage in reversed(Stage) for table_id in range(stage.entry_id)}
"""A mapping from each OpenFlow table number to the first pipeline stage after that table."""
