"""Let a member that has lost a part of its Raft log join its cluster again, as a new server.

Raft relies on a server remembering its entries and votes. One that has forgotten some could elect a leader
that lacks acknowledged changes. A joining server has a new ID, which no election counts until a leader has
sent it the whole log (raft_run_reconfigure in ovsdb/raft.c). The old ID is then removed from the cluster.

Because an empty file names no members, their addresses are also kept in `intent.db.members`.
"""

from pathlib import Path
from typing import NamedTuple

from vswitchctl import durable
from vswitchctl.drivers.processes.database_copy import DATABASE
from vswitchctl.drivers.processes.database_file import CLUSTER_HEADER, run_tool
from vswitchctl.drivers.processes.database_records import Records, latest_servers
from vswitchctl.drivers.saved_model import SavedModel
from vswitchctl.pki.private_file import write_private


class Membership(NamedTuple):
    """The UUID of a cluster, and the Raft addresses of this host and of the other members."""

    cluster: str
    address: str
    others: tuple[str, ...]


class Rejoin:
    """Keeps the files beside `database` that a member needs to join again. The methods raise OSError."""

    def __init__(self, database: Path) -> None:
        self._database = database
        self.membership = SavedModel(
            database.with_name(f"{database.name}.members"),
            Membership,
            "this member cannot find the others by itself if its database is damaged",
        )
        self.request = database.with_name(f"{database.name}.rejoin")
        """The log of the new server before its first start. The file exists until that server is a member."""
        self.intact_part = database.with_name(f"{database.name}.intact")
        """What was left of the old log, from which the cluster can be recovered if no member has more."""

    @property
    def is_pending(self) -> bool:
        return self.request.exists()

    def find_membership(self, records: Records) -> Membership | None:
        """Return how to reach the cluster of a damaged log, or None if no other member is known."""
        saved = self.membership.read()
        if saved is not None and saved.others:
            return saved
        if not records.leading or not records.data.startswith(CLUSTER_HEADER):
            return None
        header = records.leading[0].decode()
        address = header["local_address"]
        servers = latest_servers((*records.leading, *records.after_damage))
        others = tuple(sorted(set(servers.values()) - {address}))
        return Membership(header["cluster_id"], address, others) if others else None

    def begin(self, membership: Membership, records: Records) -> None:
        """Create the log of the new server. Also raises UserError."""
        if records.leading:
            write_private(self.intact_part, records.data[: records.intact_size])
        draft = self.request.with_name(f"{self.request.name}.new")
        durable.delete(draft)
        cluster, address, others = membership
        run_tool("join-cluster", str(draft), DATABASE, address, *others, f"--cid={cluster}")
        durable.rename(draft, self.request)

    def has_joined(self) -> bool:
        """Return whether the log lists the new server as a member. Otherwise ovsdb-server may refuse it."""
        if not self._database.exists():
            return False
        (header,) = Records(self.request.read_bytes()).leading
        return header.decode()["server_id"] in latest_servers(Records(self._database.read_bytes()).leading)

    def reset_log(self) -> None:
        """Give the stopped server an empty log.

        Each attempt has the same ID, because the leader may have added it already, and a second dead ID would
        cost the quorum. That is safe while the old ID is listed too: every majority then includes a majority
        of the former members.
        """
        write_private(self._database, self.request.read_bytes())

    def finish(self) -> None:
        durable.delete(self.request)
        durable.delete(self.intact_part)

    def forget(self) -> None:
        """Delete all these files, because the database has been replaced."""
        self.finish()
        durable.delete(self.membership.path)
