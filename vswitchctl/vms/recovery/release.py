"""Release the NICs of a VM that was lost with its host, so that a new VM can use their addresses."""

from collections.abc import Callable

from vswitchctl.errors import Conflict, NotFound
from vswitchctl.hosts.recovery.dead_hosts import Liveness
from vswitchctl.intent.full_replica import Database
from vswitchctl.model.state.joined_nics import effective
from vswitchctl.model.views.recovery import ReleasedNic, ReleaseView


def release_vm(store: Database, judge: Callable[[str], Liveness], domain: str) -> ReleaseView:
    """Release the NICs of the VM with this name or UUID. Raises NotFound, Conflict and Unreachable.

    A new VM often has the same name as the lost VM. A name therefore selects a VM only if all hosts that have
    a row for that VM are dead. A MAC address selects its reservations instead.
    """
    freed = _free_reserved_addresses(store, domain.lower())
    if freed:
        return ReleaseView(domain="", uuid="", nics=freed)
    rows = [row for stored in store.read().values() for row in stored.joined_nics]
    uuids = {row.domain for row in rows if domain == row.domain or row.has_name(domain)}
    if not uuids:
        raise NotFound(
            f"no VM with the name or UUID '{domain}' has joined a network by name, and no address is "
            "reserved for such a MAC address",
            "to list the VMs, run 'vswitchctl show nodes'. If the topology file declares the VM, change the "
            "file instead",
        )
    rows = [row for row in rows if row.domain in uuids]
    verdicts = {host: judge(host) for host in sorted({row.host for row in rows})}
    on_living_hosts = {row.domain for row in rows if not verdicts[row.host].is_dead}
    lost = uuids - on_living_hosts
    if not lost:
        # Name the host of a row that is in effect, if such a host is alive.
        host = next(row.host for row in (*effective(rows), *rows) if not verdicts[row.host].is_dead)
        raise Conflict(
            f"cannot release VM '{domain}', because its host {host} is not dead: {verdicts[host].reason}",
            f"delete the VM on host {host} with 'virsh undefine', or power that host off",
        )
    if len(lost) > 1:
        raise Conflict(
            f"several lost VMs have the name '{domain}'",
            f"give one of these UUIDs: {', '.join(sorted(lost))}",
        )
    nics = effective(row for row in rows if row.domain in lost)
    store.release_nics(nics)
    return ReleaseView(
        domain=nics[0].domain_name,
        uuid=nics[0].domain,
        nics=tuple(
            ReleasedNic(
                topology=nic.topology, network=nic.network, mac=nic.mac, addresses=tuple(nic.ip.split())
            )
            for nic in nics
        ),
    )


def _free_reserved_addresses(store: Database, mac: str) -> tuple[ReleasedNic, ...]:
    networks = set[tuple[str, str]]()
    for name, stored in store.read().items():
        networks.update(
            (name, reservation.network) for reservation in stored.reservations if reservation.mac == mac
        )
    if networks:
        store.delete_reservations(mac)
    return tuple(
        ReleasedNic(topology=topology, network=network, mac=mac, addresses=())
        for topology, network in sorted(networks)
    )
