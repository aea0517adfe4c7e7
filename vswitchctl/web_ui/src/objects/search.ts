/** Finds objects by name, by MAC address, or by an IP address or subnet that overlaps their addresses. */

import { computed } from "@preact/signals";
import ipaddr from "ipaddr.js";
import * as inventory from "../state/inventory";
import type { ObjectKind, ObjectRef } from "../state/router";
import { domainOf, idOf, kindTitle, nodes, unmanagedDomains } from "./nodes";

export interface SearchEntry {
  object: ObjectRef;
  kind: string;
  title: string;
  tenant: string;
  /** The addresses and the other terms by which the object is found. */
  terms: string[];
  macs: string[];
  /** The names of the interfaces and their TAP devices. */
  devices?: string[];
}

/** An inclusive range of IP addresses. IPv4 addresses are mapped into the IPv6 address space. */
type Range = [first: bigint, last: bigint];

const IPV4_MAPPED_PREFIX = 0xffffn;
const MIN_MAC_DIGITS = 4;

/** Parse an address, a subnet or "FIRST-LAST". Return undefined for any other text. */
function parseRange(text: string): Range | undefined {
  if (text.includes("-")) {
    const [start, end] = text.split("-").map(parseRange);
    return start && end && [start[0], end[1]];
  }
  const [, address, prefixLength] = /^((?:\d+\.){3}\d+|[\da-f]*:[\da-f:.]+)(?:\/(\d+))?$/.exec(text) ?? [];
  if (!address || !ipaddr.isValid(address)) return undefined;
  const bytes = ipaddr.parse(address).toByteArray();
  const hostBits = prefixLength ? bytes.length * 8 - Number(prefixLength) : 0;
  if (hostBits < 0) return undefined;
  const value = bytes.reduce(
    (sum, byte) => (sum << 8n) | BigInt(byte),
    bytes.length === 4 ? IPV4_MAPPED_PREFIX : 0n,
  );
  const hostMask = (1n << BigInt(hostBits)) - 1n;
  return [value & ~hostMask, value | hostMask];
}

export function withoutPrefix(address: string): string {
  return address.split("/")[0];
}

function entry(
  kind: ObjectKind,
  { topology = "", name, tenant = "" }: { topology?: string; name: string; tenant?: string },
  terms: string[],
): SearchEntry {
  const distinctTerms = [...new Set(terms)].filter((term) => term && term !== name);
  return {
    object: { kind, topology, name },
    kind: kindTitle(kind),
    title: name,
    tenant,
    terms: distinctTerms,
    macs: [],
  };
}

function list<Item>(resource: { data: { value: Item[] | undefined } }): Item[] {
  return resource.data.value ?? [];
}

const DESCRIBED_OBJECTS = [
  ["acl", inventory.acls],
  ["portgroup", inventory.portGroups],
  ["qos", inventory.qosProfiles],
  ["topology", inventory.topologies],
] as const;

const entries = computed((): SearchEntry[] => {
  const natRules = list(inventory.natRules);
  const natByRouter = Map.groupBy(natRules, (rule) => `${rule.topology}/${rule.router}`);
  const natByNode = Map.groupBy(natRules, (rule) => `${rule.topology}/${rule.interface.split(":")[0]}`);
  const addressesOf = (rules: typeof natRules = []) => rules.map((rule) => rule.address);
  return [
    ...list(inventory.hosts).map((host) =>
      entry("host", host, [
        host.address.replace(/^\[?(.*?)\]?:\d+$/, "$1"),
        ...list(inventory.documents).map(({ hosts }) => withoutPrefix(hosts?.[host.name]?.address ?? "")),
      ]),
    ),
    ...nodes.value.map((node) => ({
      ...entry("node", node, [
        ...node.addresses,
        ...addressesOf(natByNode.get(idOf(node))),
        ...node.networks,
        node.host,
        domainOf(node)?.domain ?? "",
      ]),
      kind: kindTitle(node.kind),
      macs: node.macs,
      devices: [...node.interfaces, ...(domainOf(node)?.nics.map(({ device }) => device) ?? [])],
    })),
    ...unmanagedDomains.value.map(({ uuid, domain, host, nics }) => ({
      ...entry("domain", { name: uuid }, [...nics.flatMap((nic) => nic.addresses).map(withoutPrefix), host]),
      title: domain,
      macs: nics.map((nic) => nic.mac),
      devices: nics.map((nic) => nic.device),
    })),
    ...list(inventory.networks).map((network) =>
      entry("network", network, [
        ...network.subnets,
        ...network.uplink_vlans.map((tag) => `VLAN ${tag}`),
        network.description,
      ]),
    ),
    ...list(inventory.routers).map((router) =>
      entry("router", router, [
        ...router.gateways.map(withoutPrefix),
        ...addressesOf(natByRouter.get(idOf(router))),
        ...router.routes.map((route) => route.via),
        router.description,
      ]),
    ),
    ...list(inventory.groups).map((group) => entry("group", group, [...group.addresses, group.description])),
    ...list(inventory.tenants).map((tenant) => entry("tenant", tenant, [])),
    ...DESCRIBED_OBJECTS.flatMap(
      ([kind, resource]) =>
        resource.data.value?.map((object) => entry(kind, object, [object.description])) ?? [],
    ),
  ];
});

/** Whether the objects of all topologies are loaded. The list of libvirt's domains may take longer. */
export const isSearchComplete = computed(() => {
  const { natRules, networks, routers, groups, tenants } = inventory;
  return [
    natRules,
    networks,
    routers,
    groups,
    tenants,
    ...DESCRIBED_OBJECTS.map(([, resource]) => resource),
  ].every(({ data, error }) => data.value || error.value);
});

/** Return a function that rates how well a word matches an entry. A rating of 0 means no match. */
function matcher(word: string): (entry: SearchEntry) => number {
  const range = parseRange(word);
  if (range) {
    // In 10.1.0.11/24, the address matters more than its subnet.
    const address = parseRange(withoutPrefix(word));
    const isHostAddress = address && address[0] !== range[0];
    return ({ terms }) => {
      if (isHostAddress && terms.some((term) => String(parseRange(term)) === String(address))) return 4;
      const overlapping = terms
        .map(parseRange)
        .filter((other) => other && other[0] <= range[1] && range[0] <= other[1]);
      return overlapping.some((other) => String(other) === String(range)) ? 3 : Math.sign(overlapping.length);
    };
  }
  const digits = word.replaceAll(/[:.-]/g, "");
  const mayBeMac = /^[\da-f]+$/.test(digits) && digits.length >= MIN_MAC_DIGITS;
  return ({ object, kind, title, tenant, terms, macs, devices }) => {
    if (devices?.some((device) => device.toLowerCase() === word)) return 3;
    if (title.toLowerCase().includes(word)) return title.length === word.length ? 3 : 2;
    const hasTerm = [idOf(object), kind, tenant, ...terms].some((term) => term.toLowerCase().includes(word));
    return Number(hasTerm || (mayBeMac && macs.some((mac) => mac.replaceAll(":", "").includes(digits))));
  };
}

/** Return the objects that match all words of `text`, with the best match first. */
export function search(text: string): SearchEntry[] {
  const matchers = text.toLowerCase().split(/\s+/).filter(Boolean).map(matcher);
  return entries.value
    .map((entry) => ({ entry, rating: matchers.reduce((product, match) => product * match(entry), 1) }))
    .filter(({ rating }) => rating > 0)
    .sort((a, b) => b.rating - a.rating)
    .map(({ entry }) => entry);
}
