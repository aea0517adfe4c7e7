/** Assigns the faults that the API reports to the hosts, nodes and links of the map. Pure. */

/**
 * @typedef {import("./network.js").Network} Network
 * @typedef {import("./network.js").MapNode} MapNode
 * @typedef {{ host: string, topology: string, entity: string, kind: string, name: string, health: string, reason: string,
 *   remedy: string, source: string | null, cause: string, explained_by?: string[] }} Part A HealthView of the API.
 */

/** The values of the health that are faults. The worst is first. */
export const SEVERITIES = ["down", "degraded", "unknown"];

/**
 * Return the worst health of some faults, or "" if there are no faults.
 * @param {Part[]} faults
 */
export function worstHealth(faults) {
  return SEVERITIES.find((health) => faults.some((fault) => fault.health === health)) ?? "";
}

/**
 * Return the id of the node that an entity such as "nodes/web1" or "interfaces/web1:eth0" names, or "".
 * @param {{ topology: string, entity: string }} subject
 */
export function nodeId({ topology, entity }) {
  const name = /^(?:nodes|interfaces)\/([^:]+)/.exec(entity)?.[1];
  return name ? `${topology}/${name}` : "";
}

/**
 * Return the neighbors of a node that are of one kind.
 * @param {Network} network
 * @param {MapNode} node
 * @param {string} kind
 */
function neighborsOfKind(network, node, kind) {
  return [...(network.neighbours.get(node.id) ?? [])].flatMap((id) => network.byId.get(id) ?? []).filter((other) => other.kind === kind);
}

/**
 * Return the parts that belong to a node. A LAN includes its uplinks, and an overlay includes the tunnels between its hosts.
 * @param {Network} network
 * @param {MapNode} node
 * @param {Part[]} parts
 */
export function partsOfNode(network, node, parts) {
  if (node.kind === "bridge") return parts.filter((part) => part.kind === "switch" && part.host === node.host);
  if (node.kind === "overlay") {
    const hosts = new Set(neighborsOfKind(network, node, "bridge").map((bridge) => bridge.host));
    return parts.filter((part) => part.topology === node.topology && endsOf(part).every((host) => hosts.has(host)));
  }
  const ids = new Set([node, ...(node.kind === "lan" ? neighborsOfKind(network, node, "uplink") : [])].map(({ id }) => id));
  return parts.filter((part) => ids.has(nodeId(part)));
}

/**
 * Add each fault to the `faults` of the hosts, nodes and links that it affects.
 * @param {Network} network
 * @param {Part[]} faults
 */
export function placeFaults(network, faults) {
  if (!faults.length) return;
  const hosts = new Map(network.hosts.map((host) => [host.name, host]));
  const cables = cablesOf(network);
  // If a host is down, all other hosts report faults too. The map marks only the cause of such faults.
  const causes = new Set(faults.filter((fault) => fault.health === "down" && endsOf(fault).length === 1).map(({ cause }) => cause));
  const ownFaults = faults.filter((fault) => endsOf(fault).length === 1 || !fault.explained_by?.some((cause) => causes.has(cause)));
  const suspectsOf = suspects(ownFaults);
  for (const fault of ownFaults) {
    const node = network.byId.get(nodeId(fault));
    const affectedCables = cablesWith(fault, node, suspectsOf(fault), network, cables);
    for (const { link, near, far } of affectedCables) {
      link.faults.push(fault);
      near.faults.push(fault.kind === "uplink" || fault.kind === "bond" ? fault : degraded(fault));
      far.faults.push(degraded(fault)); // A LAN or an overlay still works for the other hosts.
    }
    if (affectedCables.length) continue;
    if (node) {
      node.faults.push(fault);
      continue;
    }
    // The map has no node for a router or a DHCP server, so their faults mark the host that observes them.
    hosts.get(fault.host)?.faults.push(fault.kind === "host" || fault.kind === "switch" ? fault : degraded(fault));
    const bridges = fault.kind === "switch" ? (network.onHost.get(fault.host) ?? []).filter(({ kind }) => kind === "bridge") : [];
    for (const bridge of bridges) bridge.faults.push(fault);
  }
}

/** @typedef {{ link: import("./network.js").MapLink, near: MapNode, far: MapNode }} Cable A link that leaves the host of `near`. */

/**
 * Return the links that leave each host.
 * @param {Network} network
 * @returns {Map<string, Cable[]>}
 */
function cablesOf(network) {
  const cables = network.links.flatMap((link) => [[link.a, link.b], [link.b, link.a]].flatMap((ids) => {
    const [near, far] = ids.map((id) => network.byId.get(id));
    return near && far && near.host !== far.host ? [{ link, near, far }] : [];
  }));
  return Map.groupBy(cables, ({ near }) => near.host);
}

/**
 * Return the links between hosts on which a fault is shown.
 * @param {Part} fault
 * @param {MapNode | undefined} node the node that the fault names
 * @param {string[]} hosts the hosts that probably have the fault
 * @param {Network} network
 * @param {Map<string, Cable[]>} cables
 */
function cablesWith(fault, node, hosts, network, cables) {
  const candidates = hosts.flatMap((host) => cables.get(host) ?? []).filter(({ link }) => link.topology === fault.topology);
  if (fault.kind === "tunnel") {
    const ends = endsOf(fault);
    const joinsEnds = (/** @type {MapNode} */ overlay) => ends.every((host) => cables.get(host)?.some(({ far }) => far === overlay));
    return candidates.filter(({ far }) => (far.kind === "overlay" ? joinsEnds(far) : ends.includes(far.host)));
  }
  if (node?.kind !== "uplink") return [];
  const lans = neighborsOfKind(network, node, "lan");
  return candidates.filter(({ near, far }) => lans.includes(far) && (near === node || near.host !== node.host));
}

/**
 * Return the fault with "down" changed to "degraded", for a larger element that still works in part.
 * @param {Part} fault
 */
function degraded(fault) {
  return fault.health === "down" ? { ...fault, health: "degraded" } : fault;
}

/**
 * Return the two hosts of a tunnel or of a VLAN probe, or the host of any other part.
 *
 * The name of a tunnel is its peer. If the tunnel starts at a remote switch, the name is "SWITCH to PEER".
 * The name of a faulty VLAN is "TAG to PEER".
 * @param {Part} part
 */
function endsOf({ kind, host, name }) {
  if (kind === "tunnel" && name) return name.includes(" to ") ? name.split(" to ") : [host, name];
  const peer = kind === "vlan" && name.split(" to ")[1];
  return peer ? [host, peer] : [host];
}

/**
 * Return a function that names the hosts which probably have a fault.
 *
 * Both ends report a dead tunnel or a missing VLAN. If one host is cut off, that host has lost more peers than the other hosts.
 * @param {Part[]} faults
 * @returns {(fault: Part) => string[]}
 */
function suspects(faults) {
  const lostPeers = /** @type {Map<string, Set<string>>} */ (new Map());
  for (const [a, b] of faults.map(endsOf).filter((ends) => ends.length === 2)) {
    lostPeers.set(a, (lostPeers.get(a) ?? new Set()).add(b));
    lostPeers.set(b, (lostPeers.get(b) ?? new Set()).add(a));
  }
  const lostCount = (/** @type {string} */ host) => lostPeers.get(host)?.size ?? 0;
  return (fault) => {
    const ends = endsOf(fault);
    return ends.filter((host) => lostCount(host) === Math.max(...ends.map(lostCount)));
  };
}
