"""Remove this host from the database cluster when vswitchctl is uninstalled."""

from vswitchctl.cluster.daemons.ports import is_listening
from vswitchctl.cluster.database.members import LEAVE_SECONDS, Cluster
from vswitchctl.drivers.processes.directory_lock import lock_directory
from vswitchctl.drivers.processes.intent_server import IntentServer
from vswitchctl.drivers.processes.member_file import read_member_addresses
from vswitchctl.errors import Unreachable
from vswitchctl.model.document.ovsdb_addresses import member_address
from vswitchctl.settings import Settings


class Departure:
    """Removes this host from the database cluster, even if its database server is stopped."""

    def __init__(self, settings: Settings) -> None:
        self._settings = settings
        self._server = IntentServer(settings)

    @property
    def is_member(self) -> bool:
        return self._server.clustered

    def other_members(self) -> dict[str, bool]:
        """Check which database servers are running on the other hosts of the cluster.

        The result maps each server's address to True if the server is running. May raise UserError.
        """
        addresses = read_member_addresses(self._server.file) if self.is_member else ()
        if len(addresses) < 2:
            return {}
        own_address = self._server.address()
        return {address: _is_listening(address) for address in addresses if address != own_address}

    def leave(self) -> bool:
        """Remove this host from the database cluster. Return False if the cluster has no other host.

        The local database server is started for this operation and stopped afterwards. Raises Unreachable if
        the remaining hosts would have no quorum. May also raise UserError.
        """
        others = self.other_members()
        if not others:
            return False
        stopped = [address for address, is_running in others.items() if not is_running]
        if 2 * len(stopped) >= len(others):
            raise Unreachable(f"too many other members are unreachable: {', '.join(stopped)}")
        self._settings.make_directories()
        try:
            with lock_directory(self._settings.run_dir):
                self._server.start()
            # Wait until Raft has elected a leader. If the wait times out, `leave` reports the error.
            self._server.wait(LEAVE_SECONDS, "==", {"connected": True})
            Cluster(self._settings).leave()
        finally:
            with lock_directory(self._settings.run_dir):
                self._server.down()
        return True


def _is_listening(address: str) -> bool:
    member = member_address(address)
    return is_listening((str(member.address), member.port))
