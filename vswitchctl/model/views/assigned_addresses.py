"""The request that assigns addresses to a joined VM."""

from pydantic import Field

from vswitchctl.model.document.assigned_addresses import AssignedAddresses
from vswitchctl.model.views.common import RequestBody


class VmAddresses(RequestBody):
    """The addresses of a VM that joins a network by name."""

    addresses: AssignedAddresses = Field(
        description="At most one address for each subnet. The VM gets automatic addresses in the others."
    )
