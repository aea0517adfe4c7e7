/** Joins the nodes of the topologies with their interfaces, their libvirt domains and their traffic. */

import { computed } from "@preact/signals";
import type { Schemas } from "../api/client";
import { byName } from "../format";
import { interfaces, networkMap, portRates, vms } from "../state/inventory";
import { rateHistory, type RateSample } from "../state/rate_history";
import type { ObjectRef } from "../state/router";

export type MapNode = Schemas["MapNode"];
type Domain = Schemas["VmView"];

export const KIND_TITLES: Record<string, string> = {
  vm: "VM",
  domain: "VM",
  lan: "LAN",
  tun: "TUN device",
  "host-port": "host port",
  wireguard: "VPN client",
  "linux-bridge": "Linux bridge",
  acl: "ACL",
  portgroup: "Port group",
  qos: "QoS profile",
};

const ENTITY_KINDS: Record<string, ObjectRef["kind"] | undefined> = {
  nodes: "node",
  interfaces: "node",
  hosts: "host",
  networks: "network",
  routers: "router",
  acls: "acl",
  groups: "group",
  portgroups: "portgroup",
  qos: "qos",
};

export function kindTitle(kind: string): string {
  return KIND_TITLES[kind] ?? kind.charAt(0).toUpperCase() + kind.slice(1);
}

export function idOf({ topology, name }: { topology: string; name: string }): string {
  return `${topology}/${name}`;
}

/** Return the name under which an interface is shown. A VM's only NIC needs no MAC address. */
export function interfaceLabel(topology: string, name: string): string {
  const node = nodesById.value.get(`${topology}/${name.split(":")[0]}`);
  return node?.kind === "vm" && node.interfaces.join() === name ? node.name : name;
}

/** Show each NIC in a text of the daemon under its label. */
export function withLabels(topology: string, text: string): string {
  return text.replaceAll(/[\w.-]+(:[0-9a-f]{2}){6}/g, (name) => interfaceLabel(topology, name));
}

/** Return the object that an entity such as "interfaces/web1:eth0" belongs to. */
export function objectOf({ topology, entity }: { topology: string; entity: string }): ObjectRef | undefined {
  const [, section, name] = /^(\w+)\/(.+)/.exec(entity) ?? [];
  const endpoint = section === "links" && name.split("--").find((end) => end.includes(":"));
  if (endpoint) return objectOf({ topology, entity: `interfaces/${endpoint}` });
  const kind = ENTITY_KINDS[section];
  if (!kind) return undefined;
  if (kind === "portgroup") return { kind, topology, name };
  // An entity can be a part of an object, such as the DHCP service "networks/web/br0" or the rule "acls/web/3".
  const separator = kind === "node" ? ":" : "/";
  return { kind, topology, name: name.split(separator)[0] };
}

/** Return the ID of the node that an entity belongs to, or "". */
export function nodeIdOf(subject: { topology: string; entity: string }): string {
  const object = objectOf(subject);
  return object?.kind === "node" ? idOf(object) : "";
}

export function isEndpoint(node: MapNode): boolean {
  return ["vm", "namespace", "tun", "host-port", "wireguard"].includes(node.kind);
}

export const nodes = computed(() => (networkMap.data.value?.nodes ?? []).toSorted(byName));
export const nodesById = computed(() => new Map(nodes.value.map((node) => [idOf(node), node])));

/** The links of each node, with the ID of the node at the other end. */
const linksByNode = computed(() => {
  const ends = (networkMap.data.value?.links ?? []).flatMap((link) => {
    const [a, b] = [link.a, link.b].map((name) => `${link.topology}/${name}`);
    return [
      { link, near: a, far: b },
      { link, near: b, far: a },
    ];
  });
  return Map.groupBy(ends, (end) => end.near);
});

/** Return the links of a node, each with the node at its other end. */
export function linksOf(node: MapNode): { link: Schemas["MapLink"]; far: MapNode }[] {
  return (linksByNode.value.get(idOf(node)) ?? []).flatMap(({ link, far }) => {
    const other = nodesById.value.get(far);
    return other ? [{ link, far: other }] : [];
  });
}

export function neighborsOf(node: MapNode): MapNode[] {
  const ids = new Set(linksByNode.value.get(idOf(node))?.map((end) => end.far));
  return [...ids].flatMap((id) => nodesById.value.get(id) ?? []);
}

const interfacesByNode = computed(() => Map.groupBy(interfaces.data.value ?? [], nodeIdOf));

export function interfacesOf(node: MapNode): Schemas["InterfaceView"][] {
  return interfacesByNode.value.get(idOf(node)) ?? [];
}

/** The domains, with the running ones last. A VM can be defined on several hosts, and the last entry counts. */
const domains = computed(() =>
  (vms.data.value ?? []).toSorted((a, b) => Number(a.state === "running") - Number(b.state === "running")),
);
const domainsByNode = computed(
  () =>
    new Map(domains.value.flatMap((domain) => domain.nics.map((nic) => [nodeIdOf(nic), domain] as const))),
);
export const domainsByUuid = computed(() => new Map(domains.value.map((domain) => [domain.uuid, domain])));

export function domainOf(node: MapNode): Domain | undefined {
  return domainsByNode.value.get(idOf(node));
}

/** The libvirt domains that have no NIC in any topology. */
export const unmanagedDomains = computed(() =>
  [...domainsByUuid.value.values()].filter((domain) => !domain.nics.some(nodeIdOf)),
);

export interface Rates {
  sent: number;
  received: number;
  /** The links whose rates are added up, as "TOPOLOGY/links/NAME". */
  links: string[];
}

/** Return the bytes per second of some nodes, or undefined if their ports have no counters. */
export function ratesOf(someNodes: MapNode[]): Rates | undefined {
  const links = someNodes.flatMap((node) => linksByNode.value.get(idOf(node)) ?? []);
  return currentRates(links.map(({ link }) => link));
}

export function ratesOfInterfaces(members: Schemas["InterfaceView"][]): Rates | undefined {
  return currentRates(
    members.map(({ topology, name, linked_to }) => ({ topology, name: [name, linked_to].sort().join("--") })),
  );
}

function currentRates(links: { topology: string; name: string }[]): Rates | undefined {
  const sample = portRates.data.value && rateHistory.value.at(-1); // Reading the resource keeps it polling.
  if (!sample) return undefined;
  const linkIds = links.map(({ topology, name }) => `${topology}/links/${name}`);
  return sumRates(linkIds, sample);
}

export function sumRates(links: string[], sample: RateSample): Rates | undefined {
  const ports = links.map((link) => sample.ports.get(link)).filter((port) => port !== undefined);
  if (!ports.length) return undefined;
  // The switch receives what a node sends.
  return {
    sent: ports.reduce((sum, [rx]) => sum + rx, 0),
    received: ports.reduce((sum, [, tx]) => sum + tx, 0),
    links,
  };
}
