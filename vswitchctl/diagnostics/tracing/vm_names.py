"""Look up a VM for a trace by a name of the form 'NETWORK/DOMAIN' (DOMAIN as in libvirt)."""

from vswitchctl.errors import NotFound
from vswitchctl.model.identifiers import split_end
from vswitchctl.model.state.intent import Intent, Stored
from vswitchctl.topology.queries.vm_references import named_ends
from vswitchctl.topology.similar_names import suggest_name


def vm_endpoints(intent: Intent, text: str) -> list[tuple[Stored, str]]:
    """Return the interfaces of the VM named 'NETWORK/DOMAIN' or 'TOPOLOGY/NETWORK/DOMAIN'.

    If the text is also a valid 'TOPOLOGY/NODE' name, the node takes precedence and the result is empty.
    """
    first, _, rest = text.partition("/")
    if not rest or (first in intent and split_end(rest).node in intent[first].topology.nodes):
        return []
    if first in intent and "/" in rest:
        return [(intent[first], end) for end in named_ends(intent[first].topology, rest)]
    return [(stored, end) for stored in intent.values() for end in named_ends(stored.topology, text)]


def unknown_vm(intent: Intent, text: str) -> NotFound | None:
    """Build the error for a 'NETWORK/DOMAIN' name that matches no VM.

    Return None if the network itself does not exist.
    """
    parts = text.split("/") if "/" in text else ["", ""]
    # `topology` is a list, which is empty if the text does not name a topology.
    *topology, network, domain_name = parts
    if not topology and network in intent:
        return None
    with_network = [
        stored
        for name, stored in intent.items()
        if topology in ([], [name]) and network in stored.topology.networks
    ]
    if not with_network:
        return None
    domain_names: set[str] = set()
    for stored in with_network:
        domain_names.update(nic.domain_name for nic in stored.joined_nics if nic.network == network)
    names = sorted(domain_names - {domain_name})
    remedy = (
        suggest_name(domain_name, names, "use one of these VMs:")
        or "to list the VMs, run: vswitchctl vm list"
    )
    return NotFound(f"network '{network}' has no VM '{domain_name}'", remedy)
