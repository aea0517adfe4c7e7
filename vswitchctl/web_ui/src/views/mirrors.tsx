/** The mirrored interfaces and their sensors. */

import { computed } from "@preact/signals";
import type { Schemas } from "../api/client";
import { Table, type Column } from "../components";
import { allChecks, summarize } from "../objects/health";
import type { MapNode } from "../objects/nodes";
import { documents } from "../state/inventory";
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

function mirrorChecks(topology: string) {
  return allChecks.value.filter((check) => check.kind === "mirror" && check.topology === topology);
}

const checksOf = (row: MirrorRow) => mirrorChecks(row.topology).filter((check) => check.name === row.to);

/** Return the health of a sensor and of the paths to it. Only the sensor's own host can confirm that it works. */
function sensorHealth(row: MirrorRow): string {
  const { state, checks } = summarize(checksOf(row));
  return state === "down" || checks.some(({ entity }) => entity === `interfaces/${row.to}`)
    ? state
    : "unknown";
}

const COLUMNS: Column<MirrorRow>[] = [
  { title: "Interface", value: (row) => row.name, render: (row) => <InterfaceLink {...row} />, width: 1.6 },
  {
    title: "Sensor",
    value: (row) => row.to,
    render: (row) => <InterfaceLink topology={row.topology} name={row.to} />,
    width: 1.6,
  },
  { title: "Copies", value: (row) => DIRECTIONS[row.direction ?? "both"], width: 1.9 },
  stateColumn("Sensor health", sensorHealth),
  { title: "Reason", value: (row) => checksOf(row).find((check) => check.reason)?.reason, width: 3 },
  topologyColumn,
];

export function MirrorTable() {
  return (
    <Table label="Mirrors" rows={mirrors.value} columns={COLUMNS} empty="No interface is mirrored." fill />
  );
}

export function MirrorsCard({ node: { topology, interfaces } }: { node: MapNode }) {
  if (!mirrorChecks(topology).length) return null; // Read the large topology documents only if needed.
  const rows = mirrors.value?.filter(
    (row) => row.topology === topology && (interfaces.includes(row.name) || interfaces.includes(row.to)),
  );
  return <TableCard label="Mirrors" rows={rows} columns={COLUMNS} />;
}
