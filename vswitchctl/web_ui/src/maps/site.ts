/** The nodes and links of all topologies, with their hosts, neighbors and faults. */

import { computed } from "@preact/signals";
import { compareNames } from "../format";
import { faults } from "../state/health";
import { hosts, networkMap } from "../state/inventory";
import { placeFaults } from "./faults";
import type { Site, SiteLink, SiteNode } from "./site_types";

export const IN_SYNC = "in-sync";

const ENDPOINT_KINDS = new Set(["vm", "namespace", "tun", "host-port"]);

export function isEndpoint(node: SiteNode): boolean {
  return ENDPOINT_KINDS.has(node.kind);
}

/** Return the node of an interface: "shop/web1" for "shop/web1:eth0". */
export function nodeOf(end: string): string {
  return end.replace(/:.*/, "");
}

export function byName(a: { name: string }, b: { name: string }): number {
  return compareNames(a.name, b.name);
}

export const site = computed((): Site => {
  const map = networkMap.data.value;
  const nodeList = (map?.nodes ?? [])
    .map((node): SiteNode => ({ ...node, id: `${node.topology}/${node.name}`, faults: [] }))
    .sort(byName);
  const nodes = new Map(nodeList.map((node) => [node.id, node]));
  const links = (map?.links ?? []).flatMap((link): SiteLink[] => {
    const [a, b] = [link.a, link.b].map((name) => nodes.get(`${link.topology}/${name}`));
    return a && b ? [{ ...link, id: `${link.topology}/links/${link.name}`, a, b, faults: [] }] : [];
  });
  const cables = links.flatMap((link) => [
    { link, near: link.a, far: link.b },
    { link, near: link.b, far: link.a },
  ]);
  const onHost = Map.groupBy(nodeList, (node) => node.host);
  // The list of hosts lacks the switches without a daemon, and a tenant gets no list.
  const unlisted = [...onHost.keys()].filter(Boolean).map((name) => ({ name, status: "", reason: "" }));
  const allHosts = [...unlisted, ...(hosts.data.value ?? [])].sort(byName);
  const result: Site = {
    hosts: new Map(allHosts.map(({ name, status, reason }) => [name, { name, status, reason, faults: [] }])),
    nodes,
    links,
    cables: Map.groupBy(cables, ({ near }) => near),
    onHost,
  };
  placeFaults(result, faults.value);
  return result;
});
