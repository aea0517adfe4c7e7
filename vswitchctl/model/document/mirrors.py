"""The model of a port mirror in the topology file."""

from typing import Annotated, Literal

from pydantic import StrictBool

from vswitchctl.model.document.declaration import key
from vswitchctl.model.document.spellings import ANY_CASE
from vswitchctl.model.document.value_types import EndText, Entity


class Mirror(Entity):
    """A mirror copies the traffic of an interface to a sensor, such as an intrusion detection system."""

    to: EndText = key(
        placeholder='"ids:eth1"',
        examples=["ids:eth1"],
        description=(
            "The sensor's interface, written as 'node:interface'. This interface must be alone in its "
            "network, and cannot send."
        ),
    )
    direction: Annotated[Literal["in", "out", "both"], ANY_CASE] = key(
        "both",
        description=(
            "Write 'in' to copy the packets that the mirrored interface receives, or 'out' to copy the "
            "packets that it sends. Default: both."
        ),
    )
    cross_tenant: StrictBool = key(
        False,
        description=(
            "If true, the sensor may belong to another tenant. The tokens of the mirrored tenant can "
            "read the name of the sensor. Default: false."
        ),
    )

    @property
    def copies_inbound(self) -> bool:
        return self.direction != "out"

    @property
    def copies_outbound(self) -> bool:
        return self.direction != "in"
