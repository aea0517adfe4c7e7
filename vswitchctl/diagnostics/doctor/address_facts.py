"""Read the facts that tell a fault of this host's own address or firewall from a fault of another member."""

from contextlib import suppress
from dataclasses import replace

from vswitchctl.cluster.daemons.ports import find_listening_servers, is_absent
from vswitchctl.errors import UserError
from vswitchctl.model.document.ovsdb_addresses import member_address
from vswitchctl.model.state.host_facts import DatabaseFacts
from vswitchctl.settings import Settings


def with_address_facts(database: DatabaseFacts, settings: Settings) -> DatabaseFacts:
    members = database.cluster.members if database.cluster else ()
    own_addresses = [settings.peer_listen, *(member.address for member in members if member.here)]
    return replace(
        database,
        listening=find_listening_servers(member.address for member in members if not member.reachable),
        lost_address=_first_absent(own_addresses) if settings.has_joined_cluster else "",
        has_joined=settings.has_joined_cluster,
    )


def _first_absent(addresses: list[str]) -> str:
    for address in addresses:
        with suppress(UserError):  # The daemon reports an invalid address when it starts.
            ip = str(member_address(address).address)
            if is_absent(ip):
                return ip
    return ""
