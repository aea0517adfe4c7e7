/** Chooses the interfaces of a path, and finds the nodes and links of the map that a traced packet crosses. Pure. */

/**
 * @typedef {import("./network.js").Network} Network
 * @typedef {import("./network.js").MapNode} MapNode
 * @typedef {import("./network.js").MapLink} MapLink
 * @typedef {import("./network.js").Attachment} Attachment
 */

/** A trace lists only Open vSwitch bridges. A packet can cross nodes of these kinds between two entries of a trace. */
const UNTRACED_KINDS = new Set(["uplink", "lan", "overlay", "linux-bridge"]);

/**
 * Return the interfaces of a node. A daemon of an older release does not name their networks.
 * @param {MapNode} node
 * @returns {Attachment[]}
 */
export function attachmentsOf(node) {
  const ends = node.interfaces.length ? node.interfaces : [node.name];
  return node.attachments?.length ? node.attachments : ends.map((end) => ({ end, network: "", router: "" }));
}

/**
 * Return the two interfaces between which a packet is traced.
 *
 * As in a routing table, a shared network is preferred to a router. The order of the interfaces decides between equal pairs.
 * @param {Attachment[]} sources
 * @param {Attachment[]} destinations
 */
export function closestPair(sources, destinations) {
  const distance = (/** @type {Attachment[]} */ [source, destination]) => {
    if (source.end === destination.end) return 4;
    if (source.network === destination.network) return 0;
    if (source.router && destination.router) return source.router === destination.router ? 1 : 2;
    return 3;
  };
  const pairs = sources.flatMap((source) => destinations.map((destination) => [source, destination]));
  return pairs.reduce((best, pair) => (distance(pair) < distance(best) ? pair : best));
}

/**
 * Return the ids of the nodes and links that join the stops of a packet.
 * @param {Network} network
 * @param {string[]} stops The interfaces and bridges in their order: "shop/web1:eth0", "shop/br0".
 * @param {Set<string>} entities The entities whose flows the packet matched. They decide between parallel links.
 */
export function route(network, stops, entities) {
  const linksByNode = Map.groupBy(network.links.flatMap((link) => [{ link, near: link.a, far: link.b }, { link, near: link.b, far: link.a }]),
    ({ near }) => near);
  const links = stops.slice(1).flatMap((stop, index) => cheapestLinks(stops[index], stop));
  return { nodes: [...new Set([...stops.map(nodeOf), ...links.flatMap(({ a, b }) => [a, b])])], links: links.map((link) => link.id) };

  /**
   * Find the links between two stops with Dijkstra's algorithm.
   * @param {string} start
   * @param {string} goal
   */
  function cheapestLinks(start, goal) {
    const queue = [{ id: nodeOf(start), cost: 0, links: /** @type {MapLink[]} */ ([]) }];
    const visited = new Set();
    for (let step = queue.shift(); step; step = queue.sort((a, b) => a.cost - b.cost).shift()) {
      if (step.id === nodeOf(goal)) return step.links;
      if (visited.has(step.id)) continue;
      visited.add(step.id);
      for (const { link, far } of linksByNode.get(step.id) ?? []) {
        const isPassable = far === nodeOf(goal) || UNTRACED_KINDS.has(network.byId.get(far)?.kind ?? "");
        if (isPassable && fits(link, start) && fits(link, goal)) queue.push({ id: far, cost: step.cost + cost(link), links: [...step.links, link] });
      }
    }
    return [];
  }

  /** @param {MapLink} link */
  function cost(link) {
    const isCertain = entities.has(link.id) || [link.a, link.b].some((id) => {
      const node = network.byId.get(id);
      return node?.kind === "lan" || (UNTRACED_KINDS.has(node?.kind ?? "") && entities.has(`${link.topology}/nodes/${node?.name}`));
    });
    return isCertain ? 1 : 100;
  }
}

/** @param {string} stop */
function nodeOf(stop) {
  return stop.split(":")[0];
}

/**
 * Check that a link does not belong to another interface of the stop's node. The name of a link consists of its two ends.
 * @param {MapLink} link
 * @param {string} stop
 */
function fits(link, stop) {
  const end = stop.slice(stop.indexOf("/") + 1);
  if (!end.includes(":") || ![link.a, link.b].includes(nodeOf(stop))) return true;
  return link.name.startsWith(`${end}--`) || link.name.endsWith(`--${end}`);
}
