/** The network as the page draws it: nodes of all topologies by id, their hosts and neighbours. Pure. */

import { placeFaults } from "./faults.js";

/**
 * @typedef {import("./faults.js").Part} Part
 * @typedef {{ end: string, network: string, router: string }} Attachment
 * @typedef {{ id: string, topology: string, name: string, kind: string, host: string, tenant: string, networks: string[],
 *   addresses: string[], macs: string[], interfaces: string[], acls: string[], status: string, reason: string,
 *   source: string | null, attachments?: Attachment[], faults: Part[] }} MapNode
 * @typedef {{ id: string, topology: string, name: string, a: string, b: string, status: string, reason: string,
 *   faults: Part[] }} MapLink
 * @typedef {{ name: string, status: string, reason: string, faults: Part[] }} MapHost
 * @typedef {{ hosts: MapHost[], nodes: MapNode[], links: MapLink[], byId: Map<string, MapNode>,
 *   neighbours: Map<string, Set<string>>, onHost: Map<string, MapNode[]> }} Network
 */

export const IN_SYNC = "in-sync";

/** hv2 before hv10. Made once: localeCompare makes one for each pair that it compares. */
const BY_NUMBER = new Intl.Collator(undefined, { numeric: true });

/** Kinds that packets can be traced from and to. */
export const ENDPOINTS = new Set(["vm", "namespace", "tun"]);

/**
 * The network of a map and of the list of hosts, as the API answers them.
 * @param {{ nodes: MapNode[], links: MapLink[] }} map
 * @param {MapHost[]} hosts
 * @param {Part[]} faults Each fault is added to the hosts, nodes and links that it affects.
 * @returns {Network}
 */
export function network(map, hosts, faults) {
  const nodes = map.nodes.map((node) => ({ ...node, id: `${node.topology}/${node.name}`, faults: [] }));
  const links = map.links.map((link) => ({
    ...link,
    id: `${link.topology}/links/${link.name}`,
    a: `${link.topology}/${link.a}`,
    b: `${link.topology}/${link.b}`,
    faults: [],
  }));
  const byId = new Map(nodes.map((node) => [node.id, node]));
  const neighbours = new Map(nodes.map((node) => [node.id, new Set()]));
  for (const { a, b } of links) {
    neighbours.get(a)?.add(b);
    neighbours.get(b)?.add(a);
  }
  const named = new Map(hosts.map((host) => [host.name, { ...host, faults: [] }]));
  // Switches without a daemon are in no list of hosts, and a tenant gets none.
  for (const { host } of nodes) if (host && !named.has(host)) named.set(host, { name: host, status: IN_SYNC, reason: "", faults: [] });
  const known = [...named.values()].sort((a, b) => BY_NUMBER.compare(a.name, b.name));
  const result = { hosts: known, nodes, links, byId, neighbours, onHost: Map.groupBy(nodes, (node) => node.host) };
  placeFaults(result, faults);
  return result;
}

/**
 * Nodes that a text finds: by name, host, tenant, network, or any part of an address or MAC in any spelling.
 * @param {Network} net
 * @param {string} text
 */
export function search(net, text) {
  const words = text.toLowerCase().split(/\s+/).filter(Boolean);
  return net.nodes.filter((node) => words.every((word) => fits(node, word)));
}

/**
 * @param {MapNode} node
 * @param {string} word
 */
function fits(node, word) {
  const texts = [node.id, node.host, node.tenant, node.kind, ...node.networks, ...node.addresses];
  const mac = word.replaceAll(/[^0-9a-f]/g, "");
  const isMac = /^[0-9a-f]{2}([:.-]?[0-9a-f]{1,2})+$/.test(word) && mac.length >= 4;
  return (
    texts.some((one) => one.toLowerCase().includes(word)) ||
    (isMac && node.macs.some((one) => one.replaceAll(":", "").includes(mac)))
  );
}
