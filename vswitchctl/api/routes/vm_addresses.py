"""API routes that choose the addresses of one joined VM without applying the whole topology again."""

from typing import Annotated

from fastapi import Path, Response

from vswitchctl.api.noun_router import noun_router
from vswitchctl.api.write_replies import WRITE_ROUTE_OPTIONS, Accept, ChangeDep, Write
from vswitchctl.changes.requests import AddressRequest
from vswitchctl.model.document.assigned_addresses import EntryName
from vswitchctl.model.views.assigned_addresses import VmAddresses
from vswitchctl.model.views.operations import OperationView
from vswitchctl.topology.address_change import AddressChoice

router = noun_router("vms", "/topologies/{topology}/networks/{network}/addresses")

Entry = Annotated[EntryName, Path(description="The VM's name in libvirt, or NAME:MAC for one of its NICs.")]


@router.put("/{domain}", **WRITE_ROUTE_OPTIONS)
async def put_vm_addresses(
    topology: str, network: str, domain: Entry, chosen: VmAddresses, write: ChangeDep, accept: Accept = ()
) -> Response:
    """Choose the addresses of a VM that joins a network by name. The VM need not exist yet.

    An endpoint that has one of these addresses automatically gets a new one.
    """
    return await _choose_addresses(write, topology, AddressChoice(network, domain, chosen.addresses), accept)


@router.delete("/{domain}", **WRITE_ROUTE_OPTIONS)
async def delete_vm_addresses(
    topology: str, network: str, domain: Entry, write: ChangeDep, accept: Accept = ()
) -> Response:
    """Remove a VM from the key `addresses` of a network, so that its addresses are automatic."""
    return await _choose_addresses(write, topology, AddressChoice(network, domain), accept)


async def _choose_addresses(write: Write, topology: str, choice: AddressChoice, accept: Accept) -> Response:
    def start() -> OperationView:
        asked = AddressRequest(topology, choice)
        return write.apply(asked, accept, expected_generation=write.expected(topology))

    return await write.answer(start)
