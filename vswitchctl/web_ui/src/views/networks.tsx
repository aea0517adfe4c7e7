/** The lists and the detail views of networks, addresses, port groups and QoS profiles. */

import { Trash2 } from "lucide-preact";
import { AddVpnClientButton, RemoveVpnClientButton } from "../actions/vpn";
import type { Schemas } from "../api/client";
import { ObjectLink, objectLinks, Table, type Column, type Fact } from "../components";
import { StarterButton } from "../editor";
import { byName, formatNumber, formatTime } from "../format";
import { AddButton, buttonColumn, EntryButtons, FormButton } from "../forms";
import { healthOf } from "../objects/health";
import { idOf, nodes, ratesOfInterfaces } from "../objects/nodes";
import { withoutTransits } from "../objects/transits";
import {
  addresses,
  documents,
  networks,
  portGroups,
  qosProfiles,
  subnets,
  vpnClients,
} from "../state/inventory";
import { AuditNotice } from "./acls";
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
} from "./columns";
import { Detail, detailView, TabbedView, TableCard } from "./frames";
import { aclColumn, EndpointsCard, findInterfaces, InterfacesCard } from "./node_tables";
import { RulesCard } from "./rules";

const networkColumn = linkColumn<{ topology: string; network: string }>(
  "Network",
  "network",
  (row) => row.network,
);
const interfaceCountColumn: Column<{ interfaces: string[] }> = {
  title: "Interfaces",
  value: (row) => row.interfaces.length,
  numeric: true,
};

/** libvirt can serve an adopted network without a domain, which only its subnets then show. */
function hasDhcp({ topology, name, dhcp }: Schemas["NetworkView"]): boolean {
  const isServed = (row: Schemas["SubnetView"]) =>
    row.dhcp && row.topology === topology && row.network === name;
  return Boolean(dhcp || subnets.data.value?.some(isServed));
}

function NetworkButtons({
  topology,
  name,
  implied,
  hasLabels,
}: Schemas["NetworkView"] & { hasLabels?: boolean }) {
  if (implied) return null;
  return (
    <EntryButtons
      noun={`network ${name}`}
      topology={topology}
      change={(forms) => forms.changeNetwork(name)}
      remove={(forms) => forms.deleteNetwork(name)}
      listView="#networks"
      hasLabels={hasLabels}
    />
  );
}

function PortGroupButtons({
  topology,
  network,
  name,
  hasLabels,
}: Schemas["PortGroupView"] & { hasLabels?: boolean }) {
  const ownName = name.slice(network.length + 1);
  return (
    <EntryButtons
      noun={`port group ${name}`}
      topology={topology}
      change={(forms) => forms.changePortGroup(network, ownName)}
      remove={(forms) => forms.deletePortGroup(network, ownName)}
      listView="#networks/port-groups"
      hasLabels={hasLabels}
    />
  );
}

export const NETWORK_COLUMNS: Column<Schemas["NetworkView"]>[] = [
  nameColumn("network"),
  stateColumn("Health", (network) => healthOf(network).state),
  { ...tenantColumn, width: 0.9 },
  { title: "Subnets", value: (network) => network.subnets.join(", "), width: 1.5, wraps: true },
  { title: "Uplink VLAN", value: (network) => network.uplink_vlans.join(", "), width: 1.1 },
  linkColumn("Router", "router", (network) => network.routers, 0.8),
  { title: "DHCP", value: (network) => (hasDhcp(network) ? "on" : "off"), width: 0.7 },
  { title: "Interfaces", value: (network) => network.endpoints, numeric: true },
  { ...syncColumn, width: 0.9 },
  { ...topologyColumn, width: 0.8 },
  buttonColumn((network) => <NetworkButtons {...network} />, 0.75),
];

const SUBNET_COLUMNS: Column<Schemas["SubnetView"]>[] = [
  { title: "Subnet", value: (row) => row.subnet, width: 1.6 },
  networkColumn,
  tenantColumn,
  { title: "Ranges", value: (row) => row.ranges.join(", "), width: 2 },
  { title: "In use", value: (row) => row.used, numeric: true },
  {
    title: "Free",
    value: (row) => row.free,
    render: ({ free }) => (free > 1e9 ? "over a billion" : formatNumber(free)),
    numeric: true,
    width: 1.2,
  },
  {
    title: "Usage",
    value: (row) => Math.round((100 * row.used) / (row.used + row.free || 1)),
    render: ({ used, free }) => (
      <span class="bar">
        <span class={free ? "info" : "warn"} style={{ width: `${(100 * used) / (used + free || 1)}%` }} />
      </span>
    ),
    width: 1.5,
  },
];

const ADDRESS_COLUMNS: Column<Schemas["AddressView"]>[] = [
  { title: "Address", value: (row) => row.address, width: 1.8 },
  networkColumn,
  { title: "Use", value: (row) => row.node_kind || row.kind },
  {
    title: "Holder",
    value: (row) => row.holder,
    render: (row) =>
      ["vm", "namespace"].includes(row.kind) ? (
        <InterfaceLink topology={row.topology} name={row.holder} />
      ) : (
        row.holder
      ),
    width: 2,
  },
  { title: "MAC address", value: (row) => row.mac, width: 1.5 },
  hostColumn,
  sourceColumn,
];

const FIXED_COLUMNS: Column<{ topology: string; network: string; vm: string; ips: string[] }>[] = [
  { title: "VM", value: (row) => row.vm },
  { title: "Addresses", value: (row) => row.ips.join(", ") },
  buttonColumn(({ topology, network, vm }) => (
    <FormButton
      icon={Trash2}
      title={`Free the address of ${vm}`}
      topology={topology}
      form={(forms) => forms.freeAddress(network, vm)}
    />
  )),
];

const PORT_GROUP_COLUMNS: Column<Schemas["PortGroupView"]>[] = [
  nameColumn("portgroup"),
  networkColumn,
  tenantColumn,
  aclColumn(
    (row) => row.policy.acls ?? [],
    (row) => row.policy.audit,
  ),
  linkColumn("QoS", "qos", (row) => row.policy.qos ?? []),
  interfaceCountColumn,
  sourceColumn,
  buttonColumn((group) => <PortGroupButtons {...group} />),
];

/** Return the settings of a QoS profile with the keys that the topology file uses. */
function settingsOf(profile: object): [string, string][] {
  return Object.entries(profile)
    .filter(([key, value]) => value !== null && key !== "description")
    .map(([key, value]) => [
      key,
      typeof value === "object"
        ? settingsOf(value)
            .map((pair) => pair.join(" "))
            .join(", ")
        : String(value),
    ]);
}

const QOS_COLUMNS: Column<Schemas["QosView"]>[] = [
  nameColumn("qos"),
  {
    title: "Settings",
    value: (row) =>
      settingsOf(row.profile)
        .map((pair) => pair.join(": "))
        .join("; "),
    width: 4,
  },
  interfaceCountColumn,
  sourceColumn,
];

const VPN_COLUMNS: Column<Schemas["VpnClientView"]>[] = [
  nameColumn("node"),
  networkColumn,
  {
    title: "Addresses",
    value: (row) => [...row.addresses, ...row.subnets].join(", "),
    width: 2,
    wraps: true,
  },
  { title: "State", value: (row) => (row.connected ? "connected" : row.key ? "not connected" : "no key") },
  { title: "Last handshake", value: (row) => row.last_handshake && formatTime(row.last_handshake) },
  topologyColumn,
  buttonColumn((row) => <RemoveVpnClientButton {...row} />, 1.2),
];

const TABS = {
  Networks: () => (
    <Table
      label="Networks"
      rows={networks.data.value?.filter((network) => !network.implied).toSorted(byName)}
      columns={NETWORK_COLUMNS}
      rowKey={idOf}
      empty="No topology declares a network."
      fill
    />
  ),
  Subnets: () => (
    <Table
      label="Subnets"
      rows={withoutTransits(subnets.data.value)}
      columns={SUBNET_COLUMNS}
      empty="No network has a subnet."
      fill
    />
  ),
  Addresses: () => (
    <Table
      label="Addresses"
      rows={withoutTransits(addresses.data.value)}
      columns={ADDRESS_COLUMNS}
      empty="No address is in use."
      fill
    />
  ),
  "Port groups": () => (
    <Table
      label="Port groups"
      rows={portGroups.data.value}
      columns={PORT_GROUP_COLUMNS}
      empty="No network has a port group."
      fill
    />
  ),
  QoS: () => (
    <Table
      label="QoS profiles"
      rows={qosProfiles.data.value}
      columns={QOS_COLUMNS}
      empty="No topology declares a QoS profile."
      fill
    />
  ),
  VPN: () => (
    <Table
      label="VPN clients"
      rows={vpnClients.data.value}
      columns={VPN_COLUMNS}
      rowKey={idOf}
      empty="No topology has a VPN client."
      fill
    />
  ),
};

const ACTIONS = {
  Networks: (
    <>
      <StarterButton />
      <AddButton noun="network" class="primary" form={(forms) => forms.addNetwork()} />
    </>
  ),
  "Port groups": <AddButton noun="port group" class="primary" form={(forms) => forms.addPortGroup()} />,
  VPN: <AddVpnClientButton />,
};

export const NetworksView = () => <TabbedView title="Networks" tabs={TABS} actions={ACTIONS} />;

export const NetworkDetail = detailView(
  () => networks.data.value,
  ({ object: network }) => {
    const { topology, name } = network;
    const isInside = (row: { topology: string; network: string }) =>
      row.topology === topology && row.network === name;
    const members = findInterfaces(topology, isInside);
    const entries = documents.data.value?.find((other) => other.name === topology)?.networks?.[name]
      ?.addresses;
    const fixed = Object.entries(entries ?? {}).map(([vm, ips]) => ({ topology, network: name, vm, ips }));
    const facts: Fact[] = [
      ["Subnets", network.subnets.join(", ")],
      ["Gateway", network.gateway.join(", ")],
      ["Router", objectLinks("router", topology, network.routers)],
      ["Uplink VLAN", network.uplink_vlans.join(", ")],
      ["Internal VLAN", network.tag],
      ["MTU", network.mtu],
      ["DHCP and DNS", hasDhcp(network) ? `on${network.dhcp && `, with the domain ${network.dhcp}`}` : "off"],
      ["ACLs in use", objectLinks("acl", topology, [...new Set(members.flatMap((member) => member.acls))])],
    ];
    return (
      <Detail
        kind="network"
        object={network}
        facts={facts}
        actions={<NetworkButtons {...network} hasLabels />}
        health={healthOf(network)}
        rates={ratesOfInterfaces(members)}
        notices={<AuditNotice members={members} />}
      >
        <TableCard label="Subnets" rows={subnets.data.value?.filter(isInside)} columns={SUBNET_COLUMNS} />
        <EndpointsCard
          nodes={nodes.value.filter((node) => node.topology === topology && node.networks.includes(name))}
        />
        <TableCard
          label="Port groups"
          actions={
            <AddButton
              noun="port group"
              class="small"
              topology={topology}
              form={(forms) => forms.addPortGroup(name)}
            />
          }
          rows={portGroups.data.value?.filter(isInside)}
          columns={PORT_GROUP_COLUMNS}
        />
        <TableCard label="Fixed addresses" rows={fixed} columns={FIXED_COLUMNS} />
        <TableCard
          label="Addresses"
          rows={addresses.data.value?.filter(isInside)}
          columns={ADDRESS_COLUMNS}
        />
      </Detail>
    );
  },
);

export const PortGroupDetail = detailView(
  () => portGroups.data.value,
  ({ object: group }) => {
    const { topology, policy } = group;
    const members = findInterfaces(topology, ({ name }) => group.interfaces.includes(name));
    return (
      <Detail
        kind="portgroup"
        health={healthOf({ topology, entity: `portgroups/${group.name}` })}
        object={group}
        actions={<PortGroupButtons {...group} hasLabels />}
        rates={ratesOfInterfaces(members)}
        notices={<AuditNotice members={members} />}
        facts={[
          ["Network", <ObjectLink kind="network" topology={topology} name={group.network} />],
          ["Port security", policy.port_security === false ? "off" : "on"],
          ["Audit mode", policy.audit && "on"],
          ["Mirrored to", policy.mirror && <InterfaceLink topology={topology} name={policy.mirror.to} />],
          ["QoS", policy.qos && <ObjectLink kind="qos" topology={topology} name={policy.qos} />],
        ]}
      >
        <RulesCard topology={topology} names={policy.acls ?? []} />
        <InterfacesCard rows={members} />
      </Detail>
    );
  },
);

export const QosDetail = detailView(
  () => qosProfiles.data.value,
  ({ object }) => {
    const members = findInterfaces(object.topology, ({ qos }) => qos === object.name);
    return (
      <Detail
        kind="qos"
        object={object}
        facts={settingsOf(object.profile)}
        rates={ratesOfInterfaces(members)}
      >
        <InterfacesCard rows={members} />
      </Detail>
    );
  },
);
