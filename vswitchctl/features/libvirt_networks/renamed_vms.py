"""Let a renamed VM keep its former name too, so that it stays under the rules that named it.

Its records have the new name in `name`, and the former name in `exact_name`. The VM gives the former name up
when the file no longer uses it, or when another VM in the network has it. Renaming either of two namesakes
therefore ends their conflict.
"""

from collections.abc import Callable, Iterable, Sequence

from vswitchctl.model.document.node_index import index_nodes
from vswitchctl.model.document.nodes import Vm
from vswitchctl.model.document.releases import parse_version
from vswitchctl.model.state.intent import Intent, Stored
from vswitchctl.model.state.joined_nics import JoinedNic, JoiningNic, node_name
from vswitchctl.topology.resolved.references import vm_references


def follow_renamed_vms(
    nics: Sequence[JoiningNic],
    records: Iterable[JoinedNic],
    host: str,
    intent: Intent,
    read_versions: Callable[[], Iterable[str]],
) -> list[JoiningNic]:
    """Return this host's NICs with their former names. The last of a VM's `records` counts."""
    latest = {(record.topology, record.network, record.domain): record for record in records}
    followed = []
    for nic in nics:
        record = latest.get((nic.topology, nic.network, nic.domain))
        stored = intent.get(nic.topology)
        if record is None or stored is None or not _keeps_name(nic, record, stored, host, nics):
            followed.append(nic)
        elif len(stored.hosts) > 1 and _has_older_host(read_versions()):
            name = node_name(record.domain_name)
            exact_name = "" if name == record.domain_name else record.domain_name
            followed.append(nic._replace(name=name, exact_name=exact_name))
        else:
            followed.append(nic._replace(exact_name=record.domain_name))
    return followed


def _keeps_name(
    nic: JoiningNic, record: JoinedNic, stored: Stored, host: str, nics: Sequence[JoiningNic]
) -> bool:
    is_renamed = record.domain_name != nic.domain_name
    return is_renamed and _is_named(record, stored) and not _has_namesake(record, stored, host, nics)


def _is_named(record: JoinedNic, stored: Stored) -> bool:
    references = vm_references(stored.declared, [record])
    return any(one.member and one.domain_name == record.domain_name for one in references)


def _has_namesake(record: JoinedNic, stored: Stored, host: str, nics: Sequence[JoiningNic]) -> bool:
    elsewhere = [other.nic for other in stored.joined_nics if other.host != host]
    place = record.topology, record.network, record.domain_name
    for other in (*nics, *elsewhere):
        if other.domain != record.domain and (other.topology, other.network, other.domain_name) == place:
            return True
    for _, _, node in index_nodes(stored.declared).members.get(record.network, ()):
        if type(node) is Vm and node.domain == record.domain_name and record.mac not in node.nics:
            return True
    return False


def _has_older_host(versions: Iterable[str]) -> bool:
    # Allowance for 0.14.0: among several hosts, it refuses a record with two names, so the VM keeps only one.
    return any(parse_version(version) < parse_version("0.15.0") for version in versions)
