/** The mirrored interfaces and their sensors. */

import { computed } from "@preact/signals";
import type { Schemas } from "../api/client";
import { Table, type Column } from "../components";
import { healthOf } from "../objects/health";
import type { MapNode } from "../objects/nodes";
import { documents, healthChecks } from "../state/inventory";
import { InterfaceLink, stateColumn, topologyColumn } from "./columns";
import { TableCard } from "./frames";

type MirrorRow = Schemas["Mirror"] & { topology: string; name: string };

const DIRECTIONS = { in: "received packets", out: "sent packets", both: "sent and received packets" };

function listMirrors({ name: topology, nodes = {} }: { name: string; nodes?: object }): MirrorRow[] {
  return Object.entries(nodes as Record<string, Partial<Schemas["Vm"]>>).flatMap(
    ([node, { interfaces = {} }]) =>
      Object.entries(interfaces).flatMap(([name, { mirror }]) =>
        mirror ? { ...mirror, topology, name: `${node}:${name}` } : [],
      ),
  );
}

const mirrors = computed(() => documents.data.value?.flatMap(listMirrors));

const sensorHealth = ({ topology, to }: MirrorRow) =>
  healthOf({ topology, entity: `mirrors/${to}` }, "unknown");

const COLUMNS: Column<MirrorRow>[] = [
  { title: "Interface", value: (row) => row.name, render: (row) => <InterfaceLink {...row} />, width: 1.6 },
  {
    title: "Sensor",
    value: (row) => row.to,
    render: (row) => <InterfaceLink topology={row.topology} name={row.to} />,
    width: 1.6,
  },
  { title: "Copies", value: (row) => DIRECTIONS[row.direction ?? "both"], width: 1.9 },
  stateColumn("Sensor health", (row) => sensorHealth(row).state),
  { title: "Reason", value: (row) => sensorHealth(row).checks[0]?.reason, width: 3 },
  topologyColumn,
];

export function MirrorTable() {
  return (
    <Table label="Mirrors" rows={mirrors.value} columns={COLUMNS} empty="No interface is mirrored." fill />
  );
}

export function MirrorsCard({ node: { topology, interfaces } }: { node: MapNode }) {
  // Read the large topology documents only if needed.
  if (!healthChecks.data.value?.reports.some(({ kind }) => kind === "mirror")) return null;
  const rows = mirrors.value?.filter(
    (row) => row.topology === topology && (interfaces.includes(row.name) || interfaces.includes(row.to)),
  );
  return <TableCard label="Mirrors" rows={rows} columns={COLUMNS} />;
}
