"""Tell the ordinary hosts the new address of this member, because they may know no other member."""

import logging
from collections.abc import Mapping
from typing import Final

from vswitchctl.cluster.daemons.peers import Peers, Replies
from vswitchctl.cluster.database.records import Roster
from vswitchctl.model.state.hosts import PeerRequest, StoredHost
from vswitchctl.model.views.membership import Announcement
from vswitchctl.pki.directory import Directory
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.settings import Settings

LOG = logging.getLogger(__name__)

PATH: Final = "/api/v1/hosts:announce"
REPLY_TIMEOUT: Final = scaled(3.0)


def peer_addresses(roster: Roster) -> Mapping[str, StoredHost]:
    return {
        name: StoredHost(name, "", contact.location.daemon_address)
        for name, contact in roster.contacts.items()
    }


class Announcer:
    def __init__(self, settings: Settings) -> None:
        self._host = settings.host
        self._addresses: Mapping[str, StoredHost] = {}
        self._peers = Peers(settings.host, lambda: self._addresses, Directory(settings.pki_dir))
        self._replies: Replies = {}

    def close(self) -> None:
        self._peers.close()

    def run(self, roster: Roster) -> bool:
        """Start to send the announcements, and return True if no host needs one."""
        hosts = [name for name in roster.contacts if roster.hosts[name].needs_announcement]
        if hosts and all(reply.done() for reply in self._replies.values()):
            for name, reply in self._replies.items():
                error = reply.exception()
                if error:
                    LOG.debug("cannot announce the address of this member to host %s: %s", name, error)
                else:
                    reply.result().content.close()
            self._addresses = peer_addresses(roster)
            announcement = Announcement(address=roster.contacts[self._host].location.ip)
            request = PeerRequest(
                PATH,
                method="POST",
                headers={"content-type": "application/json"},
                content=announcement.model_dump_json().encode(),
                seconds=REPLY_TIMEOUT,
            )
            self._replies = self._peers.ask_all(request, hosts)
        return not hosts
