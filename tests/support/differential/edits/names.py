"""Assign addresses to absent VMs, and give networks DNS records. Neither may change the fate of a packet."""

from tests.support.differential.addresses import CLIENTS
from tests.support.differential.draft import Document, Draft


def assign_vm_address(draft: Draft) -> None:
    """Use an address that an endpoint may have had. The trial has no libvirt, so the VM never joins."""
    network = draft.choose_routed_network()
    addresses = draft.make_addresses(network, draft.random.randint(11, 15))
    draft.document["networks"][network]["addresses"] = {"absent": addresses}


def add_record(draft: Draft) -> None:
    name, interface = draft.choose_interface()
    dhcp = draft.document["networks"][interface["network"]].setdefault("dhcp", {"resolvers": []})
    record = draft.random.choice(("api", "*.apps", "b.example"))
    dhcp["records"] = {record: [draft.random.choice((name, CLIENTS[0]))]}


def remove_names(document: Document) -> None:
    """Take back the edits of this module."""
    for network in document["networks"].values():
        network.pop("addresses", None)
        network.get("dhcp", {}).pop("records", None)
        if network.get("dhcp") == {"resolvers": []}:
            del network["dhcp"]


NAME_EDITS = assign_vm_address, add_record
