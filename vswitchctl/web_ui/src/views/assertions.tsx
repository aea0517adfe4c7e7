/** The table of the assertions of all topologies. */

import type { Schemas } from "../api/client";
import { Table, type Column } from "../components";
import { buttonColumn, EntryButtons } from "../forms";
import { documents } from "../state/inventory";
import { topologyColumn } from "./columns";

const KINDS = ["never", "always"] as const;

type Row = Schemas["Assertion"] & {
  topology: string;
  generation: number;
  kind: (typeof KINDS)[number];
  index: number;
};

function describeSide(side: Schemas["Selector"]): string {
  const [key, name] = Object.entries(side).find(([, value]) => value) ?? [];
  if (!key) return "anything";
  if (key === "outside") return "the outside";
  if (key === "other_tenants") return "other tenants";
  return key === "cidr" ? String(name) : `${key} ${name}`;
}

const describeService = ({ protocol = "any", ports = [] }: Schemas["Service"]) =>
  `${protocol} ${ports.join(", ")}`.trim();

function describeTraffic(row: Row): string {
  const exceptions = row.except?.length ? `, except ${row.except.map(describeService).join("; ")}` : "";
  return describeService(row) + exceptions + (row.except_public ? ", except through public addresses" : "");
}

const COLUMNS: Column<Row>[] = [
  { title: "Arrives", value: (row) => row.kind, render: (row) => <b>{row.kind}</b>, width: 0.8 },
  { title: "From", value: (row) => describeSide(row.from), width: 1.8, wraps: true },
  { title: "To", value: (row) => describeSide(row.to), width: 1.8, wraps: true },
  { title: "Traffic", value: describeTraffic, width: 1.8, wraps: true },
  { title: "Description", value: (row) => row.description, width: 2, wraps: true },
  topologyColumn,
  buttonColumn(({ topology, generation, kind, index }) => (
    <EntryButtons
      noun={`assertion ${kind} ${index + 1}`}
      topology={topology}
      generation={generation}
      change={(forms) => forms.changeAssertion(kind, index)}
      remove={(forms) => forms.deleteAssertion(kind, index)}
    />
  )),
];

export function AssertionTable() {
  const rows = documents.data.value?.flatMap(({ name: topology, generation, expect }) =>
    KINDS.flatMap((kind) =>
      (expect?.[kind] ?? []).map((item, index) => ({ ...item, topology, generation, kind, index })),
    ),
  );
  const empty = "No topology states which traffic must always or never arrive.";
  return <Table label="Assertions" rows={rows} columns={COLUMNS} empty={empty} fill />;
}
