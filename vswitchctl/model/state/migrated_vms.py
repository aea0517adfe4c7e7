"""The reports that hosts store about VMs and namespaces that migrate between hosts."""

from typing import Final, NamedTuple

CLUSTER: Final = ""
"""The value of the column `host` in a row that the members of the database cluster have written together.

Any other host must write the name from its certificate into that column, so it cannot forge such a row.
"""


class Move(NamedTuple):
    """A database record of one migration of a VM or namespace. Migrations are numbered from 1.

    The record is valid only while the topology file links the VM to the bridge `base`. `host` is CLUSTER if
    the VM was restarted after the death of its host, or if the record seals the migration with its number.
    """

    host: str
    topology: str
    node: str
    number: int
    to: str
    base: str


class Arrival(NamedTuple):
    """A destination host's report that a migrating VM or namespace is arriving or has arrived.

    After this report, the VM's traffic may be redirected to the destination host.

    - `ported` is true if the VM's switch port exists on the destination host.
    - `running` is true if the VM already runs there. A running VM has no port if the daemon missed its start
      or migration.
    """

    host: str
    topology: str
    node: str
    ported: bool
    running: bool = False
