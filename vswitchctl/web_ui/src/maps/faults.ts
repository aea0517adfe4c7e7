/** Assigns the faults that the API reports to the hosts, nodes and links of the map. */

import type { Cable, Fault, Site, SiteNode } from "./site_types";

/** Return the id of the node that an entity such as "nodes/web1" or "interfaces/web1:eth0" names, or "". */
export function nodeId({ topology, entity }: { topology: string; entity: string }): string {
  const name = /^(?:nodes|interfaces)\/([^:]+)/.exec(entity)?.[1];
  return name ? `${topology}/${name}` : "";
}

/** Check whether a fault is that of a link between two bridges. That link can be a tunnel. */
export function isLinkFault({ cause }: { cause: string }): boolean {
  return cause.startsWith("link:");
}

/** Add each fault to the `faults` of the hosts, nodes and links that it affects. */
export function placeFaults(site: Site, faults: readonly Fault[]): void {
  if (!faults.length) return;
  placeLinkFaults(site, faults.filter(isLinkFault));
  const leaving = [...site.cables.values()].flat().filter(({ near, far }) => near.host !== far.host);
  const cables = Map.groupBy(leaving, ({ near }) => near.host);
  // If a host is down, all other hosts report faults too. The map marks only the cause of such faults.
  const isLocal = (fault: Fault) => hostsOf(fault).length === 1;
  const causes = new Set(
    faults.filter((fault) => fault.health === "down" && isLocal(fault)).map(({ cause }) => cause),
  );
  const isConsequence = (fault: Fault) =>
    fault.explained_by.some((cause) => cause !== fault.cause && causes.has(cause));
  const ownFaults = faults.filter(
    (fault) => !isLinkFault(fault) && (isLocal(fault) || !isConsequence(fault)),
  );
  const suspectsOf = findSuspects(ownFaults);
  for (const fault of ownFaults) {
    const node = site.nodes.get(nodeId(fault));
    const affectedCables = findCables(fault, node, suspectsOf(fault), cables);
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
    // A router or a DHCP server is not a node, so its fault marks the host that observes the fault.
    const isOfHost = fault.kind === "host" || fault.kind === "switch";
    if (!isOfHost && isConsequence(fault)) continue;
    site.hosts.get(fault.host)?.faults.push(isOfHost ? fault : degraded(fault));
    if (fault.kind !== "switch") continue;
    for (const local of site.onHost.get(fault.host) ?? []) {
      if (local.kind === "bridge") local.faults.push(fault);
    }
  }
}

function placeLinkFaults(site: Site, faults: readonly Fault[]): void {
  const byLink = Map.groupBy(faults, ({ topology, entity }) => `${topology}/${entity}`);
  for (const link of site.links) link.faults.push(...(byLink.get(link.id) ?? []));
}

/** Return the links on which a fault is shown. `cables` has the links that leave each host. */
function findCables(
  fault: Fault,
  node: SiteNode | undefined,
  suspects: string[],
  cables: Map<string, Cable[]>,
): Cable[] {
  const candidates = suspects
    .flatMap((host) => cables.get(host) ?? [])
    .filter(({ link }) => link.topology === fault.topology);
  if (fault.kind === "tunnel") {
    const hosts = hostsOf(fault);
    const joinsHosts = (overlay: SiteNode) =>
      hosts.every((host) => cables.get(host)?.some(({ far }) => far === overlay));
    return candidates.filter(({ far }) =>
      far.kind === "overlay" ? joinsHosts(far) : hosts.includes(far.host),
    );
  }
  if (node?.kind !== "uplink") return [];
  const lans = (cables.get(node.host) ?? []).filter(({ near }) => near === node).map(({ far }) => far);
  return candidates.filter(
    ({ near, far }) => lans.includes(far) && (near === node || near.host !== node.host),
  );
}

/** Return the fault with "down" changed to "degraded", for a larger object that still works in part. */
export function degraded(fault: Fault): Fault {
  return fault.health === "down" ? { ...fault, health: "degraded" } : fault;
}

/**
 * Return the two hosts of a tunnel or of a VLAN probe, or the host of any other part.
 *
 * The name of a tunnel is its peer. If the tunnel starts at a remote switch, the name is "SWITCH to PEER".
 * The name of a faulty VLAN is "TAG to PEER".
 */
function hostsOf({ kind, host, name }: Fault): string[] {
  if (kind === "tunnel" && name) return name.includes(" to ") ? name.split(" to ") : [host, name];
  const peer = kind === "vlan" && name.split(" to ")[1];
  return peer ? [host, peer] : [host];
}

/**
 * Return a function that names the hosts which probably have a fault.
 *
 * Both hosts report a dead tunnel or a missing VLAN. A host that is cut off has lost the most peers.
 */
function findSuspects(faults: Fault[]): (fault: Fault) => string[] {
  const lostPeers = new Map<string, Set<string>>();
  for (const [a, b] of faults.map(hostsOf)) {
    if (!a || !b) continue;
    lostPeers.set(a, (lostPeers.get(a) ?? new Set<string>()).add(b));
    lostPeers.set(b, (lostPeers.get(b) ?? new Set<string>()).add(a));
  }
  const lostCount = (host: string) => lostPeers.get(host)?.size ?? 0;
  return (fault) => {
    const hosts = hostsOf(fault);
    return hosts.filter((host) => lostCount(host) === Math.max(...hosts.map(lostCount)));
  };
}
