"""The desired or observed sFlow settings of a bridge."""

from collections.abc import Mapping
from typing import Final, NamedTuple

FOREIGN_SFLOW: Final = "sflow"
"""The kind of the foreign object that stands for another program's sFlow row on a managed bridge."""

SourceAddresses = Mapping[str, str]
"""Maps each collector to the host's source address on the route to it, or to '' if there is no route."""


class SflowSpec(NamedTuple):
    """The columns of an sFlow row that the topology determines. See ovs-vswitchd.conf.db(5)."""

    targets: tuple[str, ...]
    sampling: int | None
    polling: int | None
    header: int | None

    def __str__(self) -> str:
        """Describe the settings for plans and drift reports."""
        settings = f"sampling {self.sampling}, polling {self.polling}, header {self.header}"
        return f"{' + '.join(self.targets)} ({settings})"
