/** The map: the network drawn by Cytoscape, its selection, folded hosts, and highlights. */

import cytoscape from "./vendor/cytoscape.js";
import { worstHealth } from "./faults.js";
import { DOT, dots as dotsOf, layout } from "./layout.js";
import { colors, style, themed } from "./map_style.js";
import { ENDPOINTS, IN_SYNC } from "./network.js";

/** @typedef {import("./network.js").Network} Network */
/** @typedef {import("./network.js").MapNode} MapNode */
/** @typedef {{ a: string, b: string, gained: boolean, traffic: string }} Pair */

/** The id of the node that stands for everything beyond the NAT of a router. The map shows it only with a plan. */
export const OUTSIDE = "outside";

/** The label of an arrow has at most this many characters. The panel lists the complete text. */
const MAX_LABEL_LENGTH = 40;

/** The arrows to one node bend by different multiples of this distance, so that no arrow covers another. */
const BEND_STEP = 50;
const MAX_BEND_STEPS = 8;

const MOVED = "vswitchctl.positions";

/** Hosts are folded at first where there are more nodes: a dot for each machine says more then than names. */
const FOLD_ABOVE = 300;

/** Classes of what a panel has marked. */
const HIGHLIGHTS = ["path", "blocked", "dim", "selected"];

const SHAPES = /** @type {Record<string, string>} */ ({
  bridge: "round-rectangle",
  "linux-bridge": "cut-rectangle",
  uplink: "round-triangle",
  overlay: "round-hexagon",
  lan: "round-hexagon",
});

/** Attention by status, which tells more than a color: a mark stands before the name, too. */
const MARKS = /** @type {Record<string, string>} */ ({
  failed: "✖ ", stale: "? ", pending: "… ", bypasses: "⚠ ", applying: "⟳ ", down: "✖ ", degraded: "⚠ ", unknown: "? ",
});

export class NetworkMap {
  /**
   * @param {HTMLElement} container
   * @param {(id: string) => void} onSelect a node, or 'host:NAME'
   */
  constructor(container, onSelect) {
    /** @type {Network | null} */
    this.network = null;
    /** @type {Set<string> | null} hosts that are drawn as one node; null before the first picture */
    this.folded = null;
    this.tenant = "";
    /** @type {Record<string, { x: number, y: number }>} */
    this.moved = JSON.parse(localStorage.getItem(MOVED) ?? "{}");
    this.cy = cytoscape({
      container,
      style: style(),
      layout: { name: "preset" },
      minZoom: 0.02,
      maxZoom: 3,
      hideEdgesOnViewport: true,
      textureOnViewport: true,
      boxSelectionEnabled: false,
    });
    this.cy.on("tap", "node", (event) => onSelect(event.target.id()));
    // Later, for a node that is still grabbed would not move.
    this.cy.on("dbltap", "node", (event) => void setTimeout(() => this.toggle(event.target.id().replace(/^host:/, ""))));
    this.cy.on("grab", ".box", (event) => void event.target.scratch("at", { ...event.target.position() }));
    this.cy.on("drag", ".box", (event) => {
      const [before, now] = [event.target.scratch("at"), { ...event.target.position() }];
      this.inside(event.target).shift({ x: now.x - before.x, y: now.y - before.y });
      event.target.scratch("at", now);
    });
    this.cy.on("dragfree", "node", (event) => {
      for (const node of event.target.union(this.inside(event.target))) this.moved[node.id()] = { ...node.position() };
      localStorage.setItem(MOVED, JSON.stringify(this.moved));
      if (this.network) this.show(this.network);
    });
    matchMedia("(prefers-color-scheme: dark)").addEventListener("change", () => {
      colors.clear();
      this.cy.style(style());
      if (this.network) this.show(this.network);
    });
  }

  /**
   * What is drawn in the box of a host. Boxes are plain nodes: compound ones take several times as long to draw.
   * @param {import("cytoscape").NodeSingular} box
   */
  inside(box) {
    return this.cy.nodes().filter((node) => Boolean(node.data("host")) && `host:${node.data("host")}` === box.id());
  }

  /**
   * Draw what differs in a network. Highlights stay.
   * @param {Network} network
   */
  show(network) {
    const first = this.network === null;
    this.network = network;
    this.folded ??= new Set(network.nodes.length > FOLD_ABOVE ? network.hosts.map((host) => host.name) : []);
    const wanted = new Map(this.elements(network).map((one) => [one.data.id, one]));
    this.cy.batch(() => {
      this.cy.elements().not(".pair").forEach((drawn) => {
        const one = wanted.get(drawn.id());
        if (drawn.removed()) return; // a link, with its node: it is drawn anew where it leads elsewhere now
        if (!one) return void drawn.remove();
        if (drawn.isEdge() && (drawn.data("source") !== one.data.source || drawn.data("target") !== one.data.target)) return void drawn.remove();
        wanted.delete(drawn.id());
        const text = JSON.stringify(one);
        if (drawn.scratch("text") === text) return; // applying a style takes most of the time
        drawn.scratch("text", text);
        drawn.data(one.data);
        drawn.classes([...one.classes, ...HIGHLIGHTS.filter((name) => drawn.hasClass(name))]);
        if (one.position && !drawn.grabbed()) drawn.position(one.position);
      });
      this.cy.add([...wanted.values()].map((one) => ({ ...one, scratch: { text: JSON.stringify(one) } })));
    });
    if (first) this.fit();
  }

  /**
   * @param {Network} network
   * @returns {{ group: "nodes" | "edges", data: Record<string, any>, classes: string[], position?: { x: number, y: number } }[]}
   */
  elements(network) {
    const folded = /** @type {Set<string>} */ (this.folded);
    const positions = layout(network, folded);
    const isShown = (/** @type {MapNode} */ node) => !this.tenant || !node.tenant || node.tenant === this.tenant;
    const shown = network.nodes.filter(isShown);
    const ids = new Set(shown.map((node) => node.id));
    /** @type {ReturnType<NetworkMap["elements"]>} */
    const found = [];
    for (const host of network.hosts) {
      const inside = (network.onHost.get(host.name) ?? []).filter(isShown);
      const failed = inside.filter(isInTrouble);
      const isFolded = folded.has(host.name);
      const states = [host, ...(isFolded ? failed : [])].flatMap(stateClasses);
      const endpoints = inside.filter((node) => ENDPOINTS.has(node.kind));
      const machines = endpoints.length;
      const label = isFolded ? `${host.name} · ${machines}${failed.length ? ` · ${failed.length} ✖` : ""}` : host.name;
      const places = inside.map((node) => this.moved[node.id] ?? positions.get(node.id)).filter((one) => one !== undefined);
      const box = around(places);
      const dots = isFolded ? drawDots(endpoints) : { size: 0, image: undefined };
      const data = {
        id: `host:${host.name}`,
        label: mark(host) + label,
        width: isFolded ? dots.size : box.width,
        height: isFolded ? dots.size : box.height,
        image: dots.image,
        machines,
      };
      const position = (isFolded && this.moved[data.id]) || box;
      found.push({ group: "nodes", data, classes: ["host", isFolded ? "folded" : "box", ...new Set(states)], position: { x: position.x, y: position.y } });
    }
    for (const node of shown) {
      if (folded.has(node.host)) continue;
      const data = {
        id: node.id,
        label: mark(node) + node.name,
        shape: SHAPES[node.kind] ?? "ellipse",
        host: node.host,
      };
      const position = this.moved[node.id] ?? positions.get(node.id);
      found.push({ group: "nodes", data, classes: [node.kind, ...stateClasses(node), `tenant-${shade(node.tenant)}`], position });
    }
    const joined = /** @type {Map<string, string[]>} */ (new Map());
    for (const link of network.links) {
      if (!ids.has(link.a) || !ids.has(link.b)) continue;
      const [source, target] = [this.drawn(link.a), this.drawn(link.b)].sort();
      const id = source === link.a || target === link.a || source === link.b ? link.id : `${source}--${target}`;
      if (source === target) continue;
      const classes = joined.get(id) ?? [];
      if (!joined.has(id)) found.push({ group: "edges", data: { id, source, target, label: "" }, classes });
      joined.set(id, classes);
      classes.push(...stateClasses(link)); // One line can stand for several links of a folded host.
    }
    return found;
  }

  /**
   * What stands for a node in the picture: itself, or its folded host.
   * @param {string} id
   */
  drawn(id) {
    const host = this.network?.byId.get(id)?.host ?? "";
    return this.folded?.has(host) ? `host:${host}` : id;
  }

  /** @param {string} host one to fold or unfold; it stays in its place, and others make room */
  toggle(host) {
    if (!this.network?.hosts.some((one) => one.name === host)) return;
    const place = () => ({ ...this.cy.getElementById(`host:${host}`).renderedPosition() });
    const before = place();
    if (!this.folded?.delete(host)) this.folded?.add(host);
    this.show(this.network);
    const after = place();
    this.cy.panBy({ x: before.x - after.x, y: before.y - after.y });
  }

  /** Fold all hosts, or unfold them where all are folded. */
  toggleAll() {
    if (!this.network) return;
    const all = this.network.hosts.map((host) => host.name);
    this.folded = new Set(this.folded?.size === all.length ? [] : all);
    this.show(this.network);
    this.fit();
  }

  /** @param {string} tenant the one that is drawn; '' for all */
  only(tenant) {
    this.tenant = tenant;
    if (this.network) this.show(this.network);
  }

  fit() {
    this.cy.fit(undefined, 45); // the buttons are below
  }

  /**
   * Mark a node, and bring it into view. A folded host is unfolded for it.
   * @param {string} id
   */
  select(id) {
    const host = this.network?.byId.get(id)?.host ?? "";
    if (this.folded?.has(host)) this.toggle(host);
    if (this.cy.getElementById(id).hasClass("selected")) return;
    this.cy.elements(".selected").removeClass("selected");
    const node = this.cy.getElementById(id).addClass("selected");
    if (node.nonempty()) this.cy.animate({ center: { eles: node }, duration: 200 });
  }

  /** Take all highlights back. */
  clear() {
    this.cy.elements(".pair").remove();
    this.cy.elements().removeClass("path blocked dim selected");
  }

  /**
   * Light up the path of a packet, in its order; all else is dimmed.
   * @param {string[]} ids
   * @param {string[]} links the ids of the links that the packet crosses
   * @param {string | undefined} blocked the node where it ends
   */
  path(ids, links, blocked) {
    this.clear();
    for (const id of ids) {
      const host = this.network?.byId.get(id)?.host ?? "";
      if (this.folded?.has(host)) this.toggle(host);
    }
    const nodes = ids.reduce((all, id) => all.union(this.cy.getElementById(id)), this.cy.collection());
    const edges = nodes.edgesWith(nodes).filter((edge) => links.includes(edge.id()));
    this.cy.elements().not(nodes).not(edges).not(".box").addClass("dim");
    nodes.union(edges).addClass("path");
    if (blocked) this.cy.getElementById(blocked).addClass("blocked");
    const [seen, box] = [this.cy.extent(), nodes.boundingBox()];
    const isSeen = box.x1 >= seen.x1 && box.y1 >= seen.y1 && box.x2 <= seen.x2 && box.y2 <= seen.y2;
    if (!isSeen) this.cy.animate({ fit: { eles: nodes, padding: 80 }, duration: 200 });
  }

  /**
   * Draw an arrow for the traffic that a pair of endpoints would gain, and another arrow for the traffic that it would lose.
   * @param {Pair[]} pairs
   */
  pairs(pairs) {
    this.clear();
    const isDrawn = (/** @type {string} */ id) => id === OUTSIDE || this.cy.getElementById(id).nonempty();
    const drawable = pairs.map((pair) => ({ ...pair, a: this.drawn(pair.a), b: this.drawn(pair.b) })).filter(({ a, b }) => isDrawn(a) && isDrawn(b));
    if (drawable.some(({ a, b }) => a === OUTSIDE || b === OUTSIDE)) {
      const box = this.cy.nodes().boundingBox();
      const position = { x: (box.x1 + box.x2) / 2, y: box.y2 + 3 * BEND_STEP };
      this.cy.add({ group: "nodes", data: { id: OUTSIDE, label: "outside", shape: SHAPES.lan }, classes: ["pair", "lan"], position });
    }
    const arrowCounts = /** @type {Map<string, number>} */ (new Map());
    const arrows = Map.groupBy(drawable.toSorted((x, y) => x.a.localeCompare(y.a)), ({ a, b, gained }) => JSON.stringify([a, b, gained]));
    this.cy.add([...arrows.values()].map((similarPairs, index) => {
      const { a, b, gained } = similarPairs[0];
      const number = ((arrowCounts.get(b) ?? 0) % MAX_BEND_STEPS) + 1;
      arrowCounts.set(b, number);
      const change = gained ? "gained" : "lost";
      const text = `${change}: ${[...new Set(similarPairs.map((pair) => pair.traffic))].join("; ")}`;
      const label = text.length > MAX_LABEL_LENGTH ? `${text.slice(0, MAX_LABEL_LENGTH - 1)}…` : text;
      return { group: "edges", data: { id: `pair-${index}`, source: a, target: b, label, bend: number * BEND_STEP }, classes: ["pair", change] };
    }));
    if (arrows.size) this.fit();
  }

  /** @param {Map<string, string>} rates link -> text */
  rates(rates) {
    this.cy.batch(() => this.cy.edges().not(".pair").forEach((edge) => void edge.data("label", rates.get(edge.id()) ?? "")));
  }
}

/** @typedef {{ status: string, faults: import("./faults.js").Part[] }} Element A host, a node or a link. */

/** @param {Element} element */
function isInTrouble(element) {
  return element.status !== IN_SYNC || element.faults.length > 0;
}

/**
 * Return the classes that show the sync status and the health of an element.
 * @param {Element} element
 */
function stateClasses(element) {
  return [element.status, worstHealth(element.faults)].filter(Boolean);
}

/** @param {Element} element */
function mark(element) {
  return MARKS[worstHealth(element.faults)] ?? MARKS[element.status] ?? "";
}

/**
 * A picture with a dot for each machine of a folded host, in the color of its tenant or of its trouble. Dots of a color
 * that stand beside each other are one dashed line: Cytoscape hashes the whole text of each picture, letter by letter.
 * @param {MapNode[]} machines
 */
function drawDots(machines) {
  const { columns, side: size } = dotsOf(machines.length);
  const side = (columns + 1) * DOT;
  const lines = /** @type {{ color: string, x: number, y: number, length: number }[]} */ ([]);
  machines.forEach((node, index) => {
    const [column, row] = [index % columns, Math.floor(index / columns)];
    const color = themed(isInTrouble(node) ? "bad" : `tenant-${shade(node.tenant)}`);
    const last = lines.at(-1);
    if (column && last?.color === color) last.length += DOT;
    else lines.push({ color, x: column * DOT + 4, y: (row + 1) * DOT, length: DOT });
  });
  const paths = lines.map(({ color, x, y, length }) => `<path stroke="${color}" d="M${x} ${y}h${length}"/>`);
  const dashes = `stroke-width="${DOT - 1.5}" stroke-dasharray="${DOT - 1.5} 1.5"`;
  const svg = `<svg xmlns="http://www.w3.org/2000/svg" width="${side}" height="${side}"><g ${dashes}>${paths.join("")}</g></svg>`;
  return { size, image: `data:image/svg+xml,${encodeURIComponent(svg)}` };
}

/**
 * The box around nodes: its middle and its size.
 * @param {{ x: number, y: number }[]} places
 */
function around(places) {
  const [xs, ys] = [places.map((one) => one.x), places.map((one) => one.y)];
  const [left, right] = places.length ? [Math.min(...xs), Math.max(...xs)] : [0, 0];
  const [top, bottom] = places.length ? [Math.min(...ys), Math.max(...ys)] : [0, 0];
  return { x: (left + right) / 2, y: (top + bottom) / 2 + 5, width: right - left + 90, height: bottom - top + 75 };
}

/**
 * One of the colors of tenants, always the same for a name; 0 for none.
 * @param {string} tenant
 */
function shade(tenant) {
  let hash = 0;
  for (const letter of tenant) hash = (hash * 31 + letter.charCodeAt(0)) % 9973;
  return tenant ? 1 + (hash % 6) : 0;
}
