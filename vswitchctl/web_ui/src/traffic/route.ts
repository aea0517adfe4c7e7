/** Finds the nodes and links of the physical map that a traced packet crosses. */

import { nodeIdOf } from "../objects/nodes";
import { nodeOf } from "../maps/site";
import type { Site, SiteLink } from "../maps/site_types";
import type { Trace } from "./endpoints";

/** A trace lists only Open vSwitch bridges. A packet can cross nodes of these kinds between two bridges. */
const UNTRACED_KINDS = new Set(["uplink", "lan", "overlay", "linux-bridge"]);

/** The cost of a link that no flow of the trace names. Any other link costs 1. */
const UNCERTAIN_COST = 100;

/** Return the CSS classes of the path as far as the packet gets, of its equals, and of where it is lost. */
export function pathMarks(
  site: Site,
  { topology, source, to, delivered, forth, back }: Trace,
): Map<string, string> {
  const bridges = (forth.hops.length ? forth.hops : [forth]).map(({ bridge }) => bridge);
  const receivers = site.nodes.has(nodeOf(`${topology}/${to}`)) ? [to] : forth.reached.slice(0, 1);
  const stops = [forth.sender ?? source, ...bridges, ...(forth.verdict === "delivered" ? receivers : [])]
    .filter((name, index, names) => name !== names[index - 1])
    .map((name) => `${topology}/${name}`);
  const entities = new Set(forth.hops.map((hop) => hop.entity));
  const linksAlong = (path: string[], named = entities) =>
    path.slice(1).flatMap((stop, index) => cheapestLinks(site, path[index], stop, named));

  const failed = delivered ? undefined : (back ?? forth);
  const faultyNode = failed?.fault ? site.nodes.get(nodeIdOf(failed.fault)) : undefined;
  const uplink = faultyNode?.kind === "uplink" ? faultyNode : undefined;
  if (uplink && failed === forth) {
    const isLostBeforeBridge = linksAlong(stops.slice(-2)).some(({ a, b }) => a === uplink || b === uplink);
    if (isLostBeforeBridge) stops.pop();
    stops.push(uplink.id);
  }

  const marks = new Map<string, string>();
  for (const path of forth.paths ?? []) {
    const ids = path.bridges.map((name) => `${topology}/${name}`);
    const chosen = new Set(path.links?.map((name) => `${topology}/links/${name}`));
    for (const { id, a, b } of linksAlong(ids, chosen)) {
      for (const part of [id, `node/${a.id}`, `node/${b.id}`]) marks.set(part, "path equal");
    }
  }
  for (const link of linksAlong(stops)) {
    marks.set(link.id, "path");
    // An endpoint has a chip for each of its links, and the link decides which chip is marked.
    for (const node of [link.a, link.b]) if (!node.interfaces.length) marks.set(`node/${node.id}`, "path");
  }
  if (failed) {
    const bridge = failed.hops.at(failed.decided ?? -1)?.bridge ?? failed.bridge;
    marks.set(
      `node/${uplink?.id ?? `${topology}/${bridge}`}`,
      failed.fault ? "path blocked lost" : "path blocked",
    );
  }
  return marks;
}

/** Find the links between two stops with Dijkstra's algorithm. `entities` decide between parallel links. */
function cheapestLinks(site: Site, start: string, goal: string, entities: Set<string>): SiteLink[] {
  const first = site.nodes.get(nodeOf(start));
  const queue = first ? [{ node: first, cost: 0, links: [] as SiteLink[] }] : [];
  const visited = new Set();
  for (let step = queue.shift(); step; step = queue.sort((a, b) => a.cost - b.cost).shift()) {
    if (step.node.id === nodeOf(goal)) return step.links;
    if (visited.has(step.node)) continue;
    visited.add(step.node);
    for (const { link, far } of site.cables.get(step.node) ?? []) {
      const isPassable = far.id === nodeOf(goal) || UNTRACED_KINDS.has(far.kind);
      if (isPassable && fits(link, start) && fits(link, goal)) {
        queue.push({ node: far, cost: step.cost + costOf(link, entities), links: [...step.links, link] });
      }
    }
  }
  return [];
}

function costOf(link: SiteLink, entities: Set<string>): number {
  const hasKnownNode = [link.a, link.b].some(
    ({ kind, name }) =>
      kind === "lan" || (UNTRACED_KINDS.has(kind) && entities.has(`${link.topology}/nodes/${name}`)),
  );
  return entities.has(link.id) || hasKnownNode ? 1 : UNCERTAIN_COST;
}

/** Check that a link does not belong to another interface of the stop's node. A link is named after its ends. */
function fits(link: SiteLink, stop: string): boolean {
  const end = stop.slice(stop.indexOf("/") + 1);
  if (!end.includes(":") || ![link.a.id, link.b.id].includes(nodeOf(stop))) return true;
  return link.name.startsWith(`${end}--`) || link.name.endsWith(`--${end}`);
}
