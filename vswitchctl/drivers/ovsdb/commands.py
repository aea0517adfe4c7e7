"""Provide the base classes of the OVSDB commands that change bridges and ports.

The commands of the library ovsdbapp are unsuitable for two reasons. They would modify rows that belong to
other programs. They also scan a whole table for each lookup, so changing many ports would take quadratic
time.
"""

from collections.abc import Callable, Sequence
from typing import Any

from vswitchctl.drivers.ovsdb.observed_state import Snapshot
from vswitchctl.drivers.ovsdb.ofports import OfportAllocator
from vswitchctl.drivers.ovsdb.port_qos import QosWriter, row_owner
from vswitchctl.drivers.ovsdb.transaction import Command, DatabaseApi
from vswitchctl.errors import Conflict, VswitchctlError
from vswitchctl.model.state.changes import Action, Change, Failure, Kind
from vswitchctl.model.state.resources import OvsPortSpec, PortKey


class RowIndex:
    """Looks up bridges, ports and interfaces by name while a transaction is being built.

    The results include the transaction's uncommitted changes.
    """

    def __init__(self, txn: Any, tables: Any, snapshot: Snapshot, changes: Sequence[Change]) -> None:
        self._txn = txn
        self._tables = tables
        self.root = root_row(tables)
        self.bridges = dict(snapshot.bridges)
        self.ports = dict(snapshot.ports)
        self.interfaces = set(snapshot.interfaces) - _released_bond_members(changes)
        self.bridges_to_delete = {
            change.key for change in changes if change.kind is Kind.BRIDGE and change.action is Action.REMOVE
        }
        self.qos = QosWriter(txn, tables, snapshot.marked_qos)
        self.numbering = OfportAllocator(snapshot.observed.ofports)

    def insert(self, table: str, **columns: Any) -> Any:
        """Insert a row into a table and return the row. Set each column before you read it."""
        row = self._txn.insert(self._tables[table])
        Command.set_columns(row, **columns)
        return row

    def insert_interface(self, name: str) -> Any:
        self.interfaces.add(name)
        return self.insert("Interface", name=name, external_ids={})

    def delete_port(self, name: str) -> None:
        """Delete a port and its interfaces, so that their names can be reused.

        The caller must also remove the port from the bridge's port list, or delete the whole bridge.
        """
        port, _ = self.ports.pop(name)
        self.interfaces.difference_update(interface.name for interface in port.interfaces)
        if port.qos:
            # Clear the port's QoS reference, or OVSDB would refuse to delete the QoS row.
            port.qos = []
        else:
            port.delete()

    def require_free(self, name: str) -> None:
        """Raise Conflict if any port or interface has this name, including local ports and bond members."""
        if name in self.ports or name in self.interfaces:
            raise not_managed(f"port or interface '{name}'")


class IndexRowsCommand(Command):
    """Builds a name index of the bridges and ports, for use by the later commands of a transaction.

    The index is rebuilt whenever the transaction is retried.
    """

    def __init__(
        self, api: DatabaseApi, read_snapshot: Callable[[], Snapshot], changes: Sequence[Change]
    ) -> None:
        super().__init__(api)
        self._read_snapshot = read_snapshot
        self._changes = changes

    def run_idl(self, txn: Any) -> None:
        self.result = RowIndex(txn, self.api.tables, self._read_snapshot(), self._changes)


class ChangeCommand(Command):
    """The base class of the OVSDB commands that create, update or delete one bridge or port.

    A failed command sets its result to a `Failure`, and does not abort the transaction.

    Subclasses must call `row.verify` on the columns that they rely on, so that a concurrent change causes a
    retry.
    """

    def __init__(self, index: IndexRowsCommand, change: Change) -> None:
        super().__init__(index.api)
        self._index = index
        self.change = change

    def run_idl(self, txn: Any) -> None:
        self.result: Failure | None = None
        try:
            self.write(self._index.result, self.change.key)
        except VswitchctlError as error:
            self.result = Failure(self.change, str(error), retryable=True)

    def write(self, rows: RowIndex, key: Any) -> None:
        """Write the OVSDB rows of one bridge or port.

        Raises Conflict if, for example, the rows belong to another program.
        """
        raise NotImplementedError

    def require_owned(self, row: Any, description: str) -> None:
        """Raise Conflict unless the row's external_ids name the expected owner.

        If the command changes the owner, both the old and the new owner are accepted. This makes the command
        safe to retry.
        """
        row.verify("external_ids")
        owner = row_owner(row)
        if owner is None:
            raise not_managed(description)
        specs = (self.change.desired, self.change.observed)
        accepted_owners = {spec.owner for spec in specs if spec is not None}
        if owner not in accepted_owners:
            raise Conflict(
                f"{description} belongs to {owner.text}", "rename the object in one of the two topologies"
            )


class IncrementNextCfgCommand(Command):
    """Increments the configuration sequence number `next_cfg` of Open vSwitch.

    ovs-vswitchd copies the number to `cur_cfg` once it has applied the transaction. The command's result is
    the new number, or None if the transaction changed nothing.
    """

    def run_idl(self, txn: Any) -> None:
        root_row(self.api.tables).increment("next_cfg")

    def post_commit(self, txn: Any) -> None:
        self.result = txn.get_increment_new_value()


class ReconfigureCommand(Command):
    """Increments `next_cfg` in a transaction without other changes, in which `Row.increment` does nothing."""

    def run_idl(self, txn: Any) -> None:
        root = root_row(self.api.tables)
        if root is not None:
            root.verify("next_cfg")
            root.next_cfg += 1


def root_row(tables: Any) -> Any:
    """Return the only row of the table Open_vSwitch, or None if the database is empty."""
    return next(iter(tables["Open_vSwitch"].rows.values()), None)


def not_managed(description: str) -> Conflict:
    """Return the error for an existing bridge, port or interface that vswitchctl does not manage."""
    return Conflict(
        f"{description} already exists and is not managed by vswitchctl",
        "choose another name, or delete the existing object yourself",
    )


def interface_names(key: PortKey, spec: OvsPortSpec) -> tuple[str, ...]:
    """Return the names of a port's Interface rows."""
    return (key.name,) if spec.bond is None else spec.bond.members


def _released_bond_members(changes: Sequence[Change]) -> set[str]:
    """Return the network devices that the changes remove from bonds, making them free for reuse.

    The result does not include the members of a bond that is deleted entirely.
    """
    released = set[str]()
    for change in changes:
        if change.kind is Kind.PORT and change.action is Action.CHANGE and change.observed.bond is not None:
            remaining = interface_names(change.key, change.desired)
            released |= set(change.observed.bond.members) - set(remaining)
    return released
