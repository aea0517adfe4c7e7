/** The detail views of topologies and tenants. */

import { VerifyButton } from "../actions/verify";
import type { Schemas } from "../api/client";
import { objectLinks, type Column } from "../components";
import { healthOf } from "../objects/health";
import { isEndpoint, nodes, ratesOf } from "../objects/nodes";
import { networks, tenants, topologies } from "../state/inventory";
import { descriptionColumn, nameColumn, syncColumn } from "./columns";
import { RecentEvents } from "./events";
import { Detail, detailView, TableCard } from "./frames";
import { NETWORK_COLUMNS } from "./networks";
import { EndpointsCard } from "./node_tables";

export const TOPOLOGY_COLUMNS: Column<Schemas["TopologyView"]>[] = [
  nameColumn("topology"),
  syncColumn,
  { title: "Generation", value: (topology) => topology.generation, numeric: true },
  { title: "Nodes", value: (topology) => topology.nodes, numeric: true, width: 0.8 },
  { ...descriptionColumn, width: 4.5 },
  {
    title: "",
    value: () => "",
    render: (topology) => <VerifyButton topology={topology.name} small />,
    numeric: true,
  },
];

export const TopologyDetail = detailView(
  () => topologies.data.value,
  ({ object }) => {
    const isInside = ({ topology }: { topology: string }) => topology === object.name;
    const tenantNames = tenants.data.value?.filter(isInside).map((tenant) => tenant.name) ?? [];
    return (
      <Detail
        kind="topology"
        health={healthOf({ topology: object.name })}
        object={object}
        actions={<VerifyButton topology={object.name} />}
        facts={[
          ["Generation", object.generation],
          ["Tenants", objectLinks("tenant", object.name, tenantNames)],
        ]}
      >
        <TableCard label="Networks" rows={networks.data.value?.filter(isInside)} columns={NETWORK_COLUMNS} />
        <EndpointsCard nodes={nodes.value.filter(isInside)} />
        <RecentEvents filter={isInside} />
      </Detail>
    );
  },
);

export const TenantDetail = detailView(
  () => tenants.data.value,
  ({ object }) => {
    const isOwn = ({ topology, tenant }: { topology: string; tenant: string }) =>
      topology === object.topology && tenant === object.name;
    const endpoints = nodes.value.filter(isOwn).filter(isEndpoint);
    return (
      <Detail
        kind="tenant"
        health={healthOf({ topology: object.topology, entity: `tenants/${object.name}` })}
        object={object}
        rates={ratesOf(endpoints)}
        actions={<VerifyButton topology={object.topology} />}
      >
        <TableCard label="Networks" rows={networks.data.value?.filter(isOwn)} columns={NETWORK_COLUMNS} />
        <EndpointsCard nodes={endpoints} />
      </Detail>
    );
  },
);
