/** The lists of routers, NAT entries and routes, and the detail view of a router. */

import type { Schemas } from "../api/client";
import { ObjectLink, objectLinks, Table, type Column } from "../components";
import { byName } from "../format";
import { healthOfEntity } from "../objects/health";
import { idOf, ratesOfInterfaces } from "../objects/nodes";
import { interfaces, natRules, routers, routes } from "../state/inventory";
import {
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
import { RecentEvents } from "./events";
import { Detail, detailView, TabbedView, TableCard } from "./frames";

const NAT_KINDS = { source: "Source NAT", floating: "Floating IP", forward: "Port forward" };

const routerColumn = linkColumn<{ topology: string; router: string }>(
  "Router",
  "router",
  (row) => row.router,
);

const ROUTER_COLUMNS: Column<Schemas["RouterView"]>[] = [
  nameColumn("router"),
  stateColumn("Health", (router) => healthOfEntity(router).state),
  tenantColumn,
  linkColumn("Networks", "network", (router) => router.networks, 2.5),
  linkColumn("Outside", "network", (router) => router.outside),
  { title: "NAT address", value: (router) => router.nat, width: 1.5 },
  syncColumn,
  topologyColumn,
];

export const NAT_COLUMNS: Column<Schemas["NatView"]>[] = [
  routerColumn,
  { title: "Kind", value: (rule) => NAT_KINDS[rule.kind], width: 1.1 },
  { title: "Outside", value: (rule) => `${rule.address} ${rule.protocol} ${rule.port}`, width: 1.8 },
  {
    title: "Target",
    value: (rule) => rule.interface || rule.target || rule.networks.join(" "),
    render: (rule) =>
      rule.interface ? (
        <InterfaceLink topology={rule.topology} name={rule.interface} />
      ) : (
        rule.target || objectLinks("network", rule.topology, rule.networks)
      ),
    width: 1.5,
  },
  { title: "Inside", value: (rule) => rule.inside, width: 1.3 },
  stateColumn("State", (rule) => rule.state),
  { title: "Check", value: (rule) => rule.check, width: 0.8 },
  stateColumn(
    "Target health",
    (rule) => rule.health ?? "",
    (rule) => rule.reason,
  ),
  sourceColumn,
];

const ROUTE_COLUMNS: Column<Schemas["RouteView"]>[] = [
  routerColumn,
  { title: "Destination", value: (row) => row.to, width: 1.6 },
  { title: "Next hop", value: (row) => row.via, width: 1.6 },
  linkColumn("Network", "network", (row) => row.network),
  { title: "Kind", value: (row) => row.kind },
  sourceColumn,
];

const NETWORK_COLUMNS: Column<{ topology: string; name: string }>[] = [
  nameColumn("network"),
  trafficColumn(({ topology, name }) =>
    ratesOfInterfaces(
      interfaces.data.value?.filter((member) => member.topology === topology && member.network === name) ??
        [],
    ),
  ),
];

const TABS = {
  Routers: () => (
    <Table
      label="Routers"
      rows={routers.data.value?.toSorted(byName)}
      columns={ROUTER_COLUMNS}
      rowKey={idOf}
      empty="No topology declares a router."
      fill
    />
  ),
  NAT: () => (
    <Table
      label="NAT"
      rows={natRules.data.value}
      columns={NAT_COLUMNS}
      empty="No router translates addresses."
      fill
    />
  ),
  Routes: () => (
    <Table
      label="Routes"
      rows={routes.data.value}
      columns={ROUTE_COLUMNS}
      empty="No topology declares a router."
      fill
    />
  ),
};

export const RoutersView = () => <TabbedView title="Routers and NAT" tabs={TABS} />;

export const RouterDetail = detailView(
  () => routers.data.value,
  ({ object: router }) => {
    const { topology } = router;
    const isOwn = (row: { topology: string; router: string }) =>
      row.topology === topology && row.router === router.name;
    return (
      <Detail
        kind="router"
        object={router}
        health={healthOfEntity(router)}
        facts={[
          ["Networks", objectLinks("network", topology, router.networks)],
          ["Gateways", router.gateways.join(", ")],
          [
            "Outside network",
            router.outside && <ObjectLink kind="network" topology={topology} name={router.outside} />,
          ],
          ["NAT address", router.nat],
          ["Connects tenants", router.connects.join(", ")],
        ]}
      >
        <TableCard label="NAT" rows={natRules.data.value?.filter(isOwn)} columns={NAT_COLUMNS} />
        <TableCard label="Routes" rows={routes.data.value?.filter(isOwn)} columns={ROUTE_COLUMNS} />
        <TableCard
          label="Traffic of the networks"
          note="The rates include traffic that stays inside a network."
          rows={router.networks.map((name) => ({ topology, name }))}
          columns={NETWORK_COLUMNS}
        />
        <RecentEvents filter={(event) => event.topology === topology && event.entity === router.entity} />
      </Detail>
    );
  },
);
