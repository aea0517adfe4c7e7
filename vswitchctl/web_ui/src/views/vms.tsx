/** The lists of VMs, interfaces, mirrors and migrations. */

import type { Schemas } from "../api/client";
import { ObjectLink, Table, type Column } from "../components";
import { count, formatTime } from "../format";
import { idOf, isEndpoint, nodes, objectOf, unmanagedDomains } from "../objects/nodes";
import { interfaces, migrations, vms } from "../state/inventory";
import { linkColumn, stateColumn } from "./columns";
import { TabbedView } from "./frames";
import { MirrorTable } from "./mirrors";
import { ENDPOINT_COLUMNS, INTERFACE_COLUMNS } from "./node_tables";

export const MIGRATION_COLUMNS: Column<Schemas["MigrationView"]>[] = [
  { title: "Started", value: (row) => row.began, render: (row) => formatTime(row.began), width: 1.8 },
  { title: "VM", value: (row) => objectOf(row)?.name },
  linkColumn("From", "host", (row) => row.from_host, 0.8),
  linkColumn("To", "host", (row) => row.to_host, 0.8),
  stateColumn("Outcome", (row) => row.outcome),
  { title: "Downtime (ms)", value: (row) => row.paused_ms, numeric: true, width: 1.2 },
  { title: "Connections", value: (row) => row.connections, numeric: true },
  { title: "Reason", value: (row) => row.reason, width: 2 },
];

const DOMAIN_COLUMNS: Column<Schemas["VmView"]>[] = [
  {
    title: "Name",
    value: (vm) => vm.domain,
    render: (vm) => (
      <ObjectLink kind="domain" name={vm.uuid}>
        {vm.domain}
      </ObjectLink>
    ),
  },
  stateColumn("State", (vm) => vm.state),
  { title: "Host", value: (vm) => vm.host },
  {
    title: "NICs",
    value: (vm) => vm.nics.map((nic) => `${nic.mac} (${nic.source || nic.type})`).join(", "),
    width: 4,
  },
];

export function latestMigrations() {
  return migrations.data.value?.toSorted((a, b) => b.began.localeCompare(a.began));
}

function Endpoints() {
  const unmanagedCount = unmanagedDomains.value.length;
  return (
    <Table
      label="VMs"
      rows={nodes.value.filter(isEndpoint)}
      columns={ENDPOINT_COLUMNS}
      rowKey={idOf}
      empty="No topology has a VM or a namespace."
      fill
      toolbar={
        unmanagedCount > 0 && (
          <a href="#vms/unmanaged">{count(unmanagedCount, "other VM is", "other VMs are")} in no topology</a>
        )
      }
    />
  );
}

const TABS = {
  "VMs and namespaces": Endpoints,
  Interfaces: () => (
    <Table label="Interfaces" rows={interfaces.data.value} columns={INTERFACE_COLUMNS} rowKey={idOf} fill />
  ),
  Mirrors: MirrorTable,
  Migrations: () => (
    <Table
      label="Migrations"
      rows={latestMigrations()}
      columns={MIGRATION_COLUMNS}
      empty="No migration is recorded."
      fill
    />
  ),
  Unmanaged: () => (
    <Table
      label="Unmanaged VMs"
      rows={vms.data.value && unmanagedDomains.value}
      columns={DOMAIN_COLUMNS}
      empty="libvirt reports no VM outside the topologies."
      fill
    />
  ),
};

export const VmsView = () => <TabbedView title="VMs" tabs={TABS} />;
