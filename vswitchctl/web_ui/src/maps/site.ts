/** The nodes and links of all topologies, with their hosts, neighbors and faults. */

import { computed } from "@preact/signals";
import { byName } from "../format";
import { ALARMS, faultsOf } from "../objects/health";
import { hosts, networkMap } from "../state/inventory";
import type { Site, SiteLink, SiteNode } from "./site_types";

export const IN_SYNC = "in-sync";

/** Return the node of an interface: "shop/web1" for "shop/web1:eth0". */
export function nodeOf(end: string): string {
  return end.replace(/:.*/, "");
}

/** Return the part of an object's condition that its faults determine. */
export function troubleOf(topology: string, entity: string) {
  const { state = "", checks = [], risks = [] } = faultsOf({ topology, entity }) ?? {};
  return ALARMS.includes(state)
    ? { health: state, faults: [...checks, ...risks] }
    : { health: "", faults: [] };
}

export const site = computed((): Site => {
  const map = networkMap.data.value;
  const nodeList = (map?.nodes ?? [])
    .map((node): SiteNode => ({
      ...node,
      id: `${node.topology}/${node.name}`,
      ...troubleOf(node.topology, `nodes/${node.name}`),
    }))
    .sort(byName);
  const nodes = new Map(nodeList.map((node) => [node.id, node]));
  const links = (map?.links ?? []).flatMap((link): SiteLink[] => {
    const [a, b] = [link.a, link.b].map((name) => nodes.get(`${link.topology}/${name}`));
    const entity = `links/${link.name}`;
    return a && b
      ? [{ ...link, id: `${link.topology}/${entity}`, a, b, ...troubleOf(link.topology, entity) }]
      : [];
  });
  const cables = links.flatMap((link) => [
    { link, near: link.a, far: link.b },
    { link, near: link.b, far: link.a },
  ]);
  const onHost = Map.groupBy(nodeList, (node) => node.host);
  // The list of hosts lacks the switches without a daemon, and a tenant gets no list.
  const unlisted = [...onHost.keys()].filter(Boolean).map((name) => ({ name, status: "", reason: "" }));
  const allHosts = [...unlisted, ...(hosts.data.value ?? [])].sort(byName);
  return {
    hosts: new Map(
      allHosts.map(({ name, status, reason }) => [
        name,
        { name, status, reason, ...troubleOf("", `hosts/${name}`) },
      ]),
    ),
    nodes,
    links,
    cables: Map.groupBy(cables, ({ near }) => near),
    onHost,
  };
});
