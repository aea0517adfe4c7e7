/** The tables of nodes and interfaces, which appear in several views. */

import type { Schemas } from "../api/client";
import { Badge, objectLinks, type Column } from "../components";
import { domainState, healthOfNode } from "../objects/health";
import { idOf, interfacesOf, isEndpoint, kindTitle, ratesOf, type MapNode } from "../objects/nodes";
import { interfaces } from "../state/inventory";
import {
  hostColumn,
  InterfaceLink,
  linkColumn,
  nameColumn,
  sourceColumn,
  stateColumn,
  syncColumn,
  tenantColumn,
  topologyColumn,
  trafficColumn,
} from "./columns";
import { TableCard } from "./frames";

export type Interface = Schemas["InterfaceView"];

/** Return a column that lists ACLs, and says so if audit mode keeps them from being enforced. */
export function aclColumn<Row extends { topology: string }>(
  names: (row: Row) => string[],
  isAudited: (row: Row) => boolean | undefined,
): Column<Row> {
  return {
    title: "ACLs",
    value: (row) => `${isAudited(row) ? "audit " : ""}${names(row).join(" ")}`,
    render: (row) => (
      <span class="cell-parts">
        {isAudited(row) && (
          <Badge tone="warn" title="The ACLs are not enforced.">
            audit
          </Badge>
        )}
        <span>{objectLinks("acl", row.topology, names(row)) ?? <span class="soft">none</span>}</span>
      </span>
    ),
    width: 1.2,
  };
}

const healthColumn = stateColumn<MapNode>("Health", (node) => healthOfNode(node).state);

export const ENDPOINT_COLUMNS: Column<MapNode>[] = [
  nameColumn("node"),
  healthColumn,
  {
    title: "Kind",
    value: (node) => [kindTitle(node.kind), domainState(node)].filter(Boolean).join(", "),
    width: 1.1,
  },
  hostColumn,
  tenantColumn,
  linkColumn("Networks", "network", (node) => node.networks),
  { title: "Addresses", value: (node) => node.addresses.join(", "), width: 1.6 },
  aclColumn(
    (node) => node.acls,
    (node) => interfacesOf(node).some(({ audit }) => audit),
  ),
  syncColumn,
  trafficColumn((node) => ratesOf([node])),
];

export const NODE_COLUMNS: Column<MapNode>[] = [
  nameColumn("node"),
  healthColumn,
  { title: "Kind", value: (node) => kindTitle(node.kind) },
  hostColumn,
  syncColumn,
  topologyColumn,
  sourceColumn,
];

export const INTERFACE_COLUMNS: Column<Interface>[] = [
  { title: "Interface", value: (row) => row.name, render: (row) => <InterfaceLink {...row} />, width: 1.9 },
  linkColumn("Network", "network", (row) => row.network),
  { title: "Addresses", value: (row) => row.addresses.join(", "), width: 1.5, wraps: true },
  { title: "MAC address", value: (row) => row.mac, width: 1.5 },
  aclColumn(
    (row) => row.acls,
    (row) => row.audit,
  ),
  linkColumn("QoS", "qos", (row) => row.qos, 0.7),
  { title: "Port security", value: (row) => (row.port_security ? "on" : "off") },
  linkColumn("Linked to", "node", (row) => row.linked_to),
  syncColumn,
];

export function EndpointsCard({ nodes }: { nodes: MapNode[] }) {
  return (
    <TableCard
      label="VMs and namespaces"
      rows={nodes.filter(isEndpoint)}
      columns={ENDPOINT_COLUMNS}
      rowKey={idOf}
    />
  );
}

export function findInterfaces(topology: string, filter: (row: Interface) => boolean): Interface[] {
  return interfaces.data.value?.filter((row) => row.topology === topology && filter(row)) ?? [];
}

export function InterfacesCard({ rows }: { rows: Interface[] }) {
  return <TableCard label="Interfaces" rows={rows} columns={INTERFACE_COLUMNS} rowKey={idOf} />;
}
