/** The columns that several tables share. */

import {
  ObjectLink,
  objectLinks,
  SourceLink,
  StateBadge,
  stateText,
  TenantBadge,
  type Column,
} from "../components";
import { formatRate } from "../format";
import { interfaceLabel, type Rates } from "../objects/nodes";
import type { ObjectKind } from "../state/router";

export function nameColumn(kind: ObjectKind): Column<{ topology?: string; name: string }> {
  return {
    title: "Name",
    value: (row) => row.name,
    render: ({ topology, name }) => (
      <b>
        <ObjectLink kind={kind} topology={topology} name={name} />
      </b>
    ),
    width: 1.3,
  };
}

/** Return a column with links to other objects of the row's topology. */
export function linkColumn<Row extends { topology: string }>(
  title: string,
  kind: ObjectKind,
  names: (row: Row) => string | readonly string[],
  width = 1,
): Column<Row> {
  return {
    title,
    value: (row) => [names(row)].flat().join(" "),
    render: (row) => objectLinks(kind, row.topology, [names(row)].flat()),
    width,
  };
}

export function stateColumn<Row>(
  title: string,
  state: (row: Row) => string,
  reason?: (row: Row) => string,
): Column<Row> {
  return {
    title,
    value: (row) => stateText(state(row)),
    render: (row) => <StateBadge state={state(row)} title={reason?.(row)} />,
  };
}

export function trafficColumn<Row>(rates: (row: Row) => Rates | undefined): Column<Row> {
  const total = (row: Row) => {
    const rate = rates(row);
    return rate ? Math.round(rate.sent + rate.received) : -1;
  };
  return {
    title: "Traffic",
    value: total,
    render: (row) => total(row) >= 0 && formatRate(total(row)),
    numeric: true,
  };
}

/** Show an interface such as "web1:eth0" as a link to its node. */
export function InterfaceLink({ topology, name }: { topology: string; name: string }) {
  return (
    <ObjectLink kind="node" topology={topology} name={name.split(":")[0]}>
      {interfaceLabel(topology, name)}
    </ObjectLink>
  );
}

export const syncColumn = stateColumn<{ status: string; reason: string }>(
  "Sync",
  (row) => row.status,
  (row) => row.reason,
);
export const tenantColumn: Column<{ tenant: string }> = {
  title: "Tenant",
  value: (row) => row.tenant,
  render: (row) => <TenantBadge name={row.tenant} />,
};
export const hostColumn = linkColumn<{ topology: string; host: string }>(
  "Host",
  "host",
  (row) => row.host,
  0.8,
);
export const topologyColumn: Column<{ topology: string }> = {
  title: "Topology",
  value: (row) => row.topology,
  width: 0.9,
};
export const descriptionColumn: Column<{ description: string }> = {
  title: "Description",
  value: (row) => row.description,
  width: 2,
  wraps: true,
};
export const sourceColumn: Column<{ topology: string; source: string | null }> = {
  title: "Declared in",
  value: (row) => row.source,
  render: (row) => <SourceLink {...row} />,
  width: 1.4,
  onPhone: "hidden",
};
