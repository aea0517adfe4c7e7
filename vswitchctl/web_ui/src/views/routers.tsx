/** The lists of routers, NAT entries and routes, and the detail view of a router. */

import type { Schemas } from "../api/client";
import { ObjectLink, objectLinks, Table, type Column } from "../components";
import { byName } from "../format";
import { AddButton, buttonColumn, EntryButtons } from "../forms";
import { healthOf } from "../objects/health";
import { idOf, interfaceLabel, ratesOfInterfaces } from "../objects/nodes";
import { isInTransit } from "../objects/transits";
import { interfaces, natRules, routers, routes } from "../state/inventory";
import {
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

function describeActiveHosts(router: Schemas["RouterView"]): string {
  return Object.entries(router.active_hosts ?? {})
    .map(([network, hosts]) => `${network} on ${hosts.join(" and ")}`)
    .join(", ");
}

function outsideOf({ topology, outside, through_host }: Schemas["RouterView"]) {
  if (through_host) return "the host";
  return outside && <ObjectLink kind="network" topology={topology} name={outside} />;
}

const natAddressOf = ({ nat, through_host }: Schemas["RouterView"]) =>
  nat && through_host ? "host's address" : nat;

/** Show the routes into a transit network as leading to the host, and leave out the network's own. */
function listRoutes() {
  return routes.data.value
    ?.filter((route) => route.via || !isInTransit(route))
    .map((route) => (isInTransit(route) ? { ...route, via: "the host", network: "" } : route));
}

const ROUTER_COLUMNS: Column<Schemas["RouterView"]>[] = [
  nameColumn("router"),
  stateColumn("Health", (router) => healthOf(router).state),
  tenantColumn,
  linkColumn("Networks", "network", (router) => router.networks, 2.5),
  {
    title: "Outside",
    value: (router) => (router.through_host ? "the host" : router.outside),
    render: outsideOf,
  },
  { title: "NAT address", value: natAddressOf, width: 1.5 },
  syncColumn,
  topologyColumn,
];

function NatButtons(row: Schemas["NatView"]) {
  const isForward = row.kind === "forward";
  const ofIpv6 = row.address.includes(":") ? ` of ${row.address}` : "";
  return (
    <EntryButtons
      noun={
        isForward ? `the forward of ${row.protocol} port ${row.port}${ofIpv6}` : `floating IP ${row.address}`
      }
      topology={row.topology}
      change={(forms) => (isForward ? forms.changeForward(row) : forms.changeFloatingIp(row))}
      remove={(forms) => (isForward ? forms.deleteForward(row) : forms.deleteFloatingIp(row))}
    />
  );
}

function AddNatButtons({ topology, router }: { topology?: string; router?: string }) {
  const resultView = router ? undefined : "#routers/nat";
  return (
    <>
      <AddButton
        noun="port forward"
        class={router ? "" : "primary"}
        topology={topology}
        resultView={resultView}
        form={(forms) => forms.addForward(router)}
      />
      <AddButton
        noun="floating IP"
        topology={topology}
        resultView={resultView}
        form={(forms) => forms.addFloatingIp(router)}
      />
    </>
  );
}

export const NAT_COLUMNS: Column<Schemas["NatView"]>[] = [
  { ...routerColumn, width: 0.8 },
  { title: "Kind", value: (rule) => NAT_KINDS[rule.kind], onPhone: "leads" },
  {
    title: "Outside",
    value: (rule) => `${rule.through_host ? "host's address" : rule.address} ${rule.protocol} ${rule.port}`,
    width: 1.7,
    wraps: true,
    onPhone: "leads",
  },
  {
    title: "Target",
    value: (rule) => rule.target || rule.interface || rule.networks.join(" "),
    render: (rule) =>
      rule.interface ? (
        <ObjectLink kind="node" topology={rule.topology} name={rule.interface.split(":")[0]}>
          {rule.target || interfaceLabel(rule.topology, rule.interface)}
        </ObjectLink>
      ) : (
        rule.target || objectLinks("network", rule.topology, rule.networks)
      ),
    width: 1.3,
  },
  { title: "Inside", value: (rule) => rule.inside, width: 1.2 },
  { ...stateColumn("State", (rule) => rule.state), width: 0.8 },
  { title: "Check", value: (rule) => rule.check, width: 0.7 },
  stateColumn(
    "Target health",
    (rule) => rule.health ?? "",
    (rule) => rule.reason,
  ),
  { ...sourceColumn, width: 1.2 },
  buttonColumn((row) => row.kind !== "source" && <NatButtons {...row} />, 0.75),
];

const ROUTE_COLUMNS: Column<Schemas["RouteView"]>[] = [
  routerColumn,
  { title: "Destination", value: (row) => row.to, width: 1.6, onPhone: "leads" },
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
      rows={listRoutes()}
      columns={ROUTE_COLUMNS}
      empty="No topology declares a router."
      fill
    />
  ),
};

const ACTIONS = { Routers: <AddNatButtons />, NAT: <AddNatButtons /> };

export const RoutersView = () => <TabbedView title="Routers and NAT" tabs={TABS} actions={ACTIONS} />;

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
        actions={router.outside && <AddNatButtons topology={topology} router={router.name} />}
        health={healthOf(router)}
        facts={[
          ["Networks", objectLinks("network", topology, router.networks)],
          ["Gateways", router.gateways.join(", ")],
          ["Active gateway hosts", describeActiveHosts(router)],
          ["Outside network", outsideOf(router)],
          ["NAT address", natAddressOf(router)],
          ["Connects tenants", router.connects.join(", ")],
        ]}
      >
        <TableCard label="NAT" rows={natRules.data.value?.filter(isOwn)} columns={NAT_COLUMNS} />
        <TableCard label="Routes" rows={listRoutes()?.filter(isOwn)} columns={ROUTE_COLUMNS} />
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
