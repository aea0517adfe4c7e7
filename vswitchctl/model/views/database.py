"""API responses that describe the topology database and its Raft cluster, such as the leader."""

from typing import Final, Literal

from pydantic import Field

from vswitchctl.model.views.common import View

FAILED: Final = "failed"
"""The state of a database server that could not write its Raft log (see ovsdb/raft.c).

A server in this state stores no further changes.
"""


class MemberView(View):
    """The status of one server in the database cluster, as reported by the queried server."""

    address: str
    id: str = Field(
        description=(
            "The first digits of the UUID of the database cluster member, as shown in the log of the "
            "database server."
        )
    )
    role: Literal["leader", "follower", "unknown"]
    reachable: bool = Field(
        description="True if the database server that was queried is in contact with this cluster member."
    )
    here: bool = Field(description="True if this cluster member is the database server that was queried.")
    behind: int = Field(
        0,
        description=(
            "The number of Raft log entries that this database cluster member has not received yet. "
            "The value is always 0 unless the queried server is the cluster leader."
        ),
    )


class ClusterView(View):
    """The state of the configuration database that this host uses."""

    kind: Literal["file", "cluster", "remote"] = Field(
        description=(
            "The kind of database. `file` is a standalone database. `cluster` means that this host is a "
            "member of a cluster. `remote` means that this host uses a database on other hosts."
        )
    )
    state: str = Field(
        description=(
            "The cluster membership status that the database server reports. Empty for a standalone "
            "database file."
        )
    )
    remote: str = Field(
        "",
        description=(
            "The address of the database server that was queried, if this host is not a cluster member."
        ),
    )
    writable: bool = Field(
        description=(
            "True if the database accepts changes. A cluster accepts changes while a majority of the "
            "members are available."
        )
    )
    role: str = Field("", description="The Raft role of this database server: leader, follower or candidate.")
    term: int = Field(0, description="The current Raft term, which increases with each leader election.")
    election_timer_ms: int = Field(
        0, description="The time in milliseconds after which the members replace a silent leader."
    )
    leader: str = Field(
        "", description="The address of the cluster leader. Empty if the cluster has no leader."
    )
    members: tuple[MemberView, ...] = ()
    entries: int = Field(
        0, description="The number of entries in the Raft log since the log was last compacted."
    )
    size: int = Field(description="The size of the database file in bytes.")
    file: str = Field("", description="The path of the database file on this host.")
    free: int | None = Field(
        None, description="The free space, in bytes, on the file system that holds the database file."
    )
    damage: str = Field(
        "",
        description=(
            "A description of the damage to the Raft log of this cluster member. The damage would "
            "prevent the database server from restarting. Empty if the log is not damaged."
        ),
    )
    is_rejoining: bool = Field(
        False,
        description=(
            "True if this member has lost a part of its Raft log, and does not vote until the other members "
            "have sent it the database."
        ),
    )
    replaced_file: str = Field(
        "",
        description=(
            "The program or library that an update has replaced since this host's database server started. "
            "Empty if the server runs the installed version."
        ),
    )
    schema_version: str = Field(description="The schema version of the running database.")
    cluster: str = Field("", description="The UUID of the database cluster.")
