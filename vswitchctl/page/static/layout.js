/** Positions of nodes: a box for each host, its bridges on top, and what is linked to them below. Pure. */

import { ENDPOINTS } from "./network.js";

/** @typedef {import("./network.js").MapNode} MapNode */
/** @typedef {import("./network.js").Network} Network */
/** @typedef {{ x: number, y: number }} Position */

const STEP = 90;
const ROW = 70;
const GAP = 80;

/** Up to this many hosts stand in one row, so that their links to a LAN or an overlay cross no other host. */
const MAX_SINGLE_ROW = 4;

const BRIDGES = new Set(["bridge", "linux-bridge"]);

/** Length of the side of a dot, which stands for a machine of a folded host, with the gap to the next one. */
export const DOT = 6;

/** Room of a folded host with its name. */
const FOLDED = { width: 170, height: 60 };

/**
 * How many dots a folded host has in a row, and the length of its sides.
 * @param {number} machines
 */
export function dots(machines) {
  const columns = Math.max(4, Math.ceil(Math.sqrt(machines)));
  return { columns, side: (columns + 1) * DOT * 1.6 };
}

/**
 * A position for each node, by id. The same network always gets the same picture. Nodes of a folded host are all in its middle.
 * @param {Network} network
 * @param {Set<string>} folded names of hosts
 * @returns {Map<string, Position>}
 */
export function layout(network, folded) {
  const positions = /** @type {Map<string, Position>} */ (new Map());
  const blocks = network.hosts.map(({ name }) => (folded.has(name) ? foldedBlock(name, network) : block(name, network)));
  const spanning = network.onHost.get("") ?? [];
  const squareWidth = Math.max(...blocks.map((one) => one.width), Math.sqrt(blocks.reduce((sum, one) => sum + one.area, 0)) * 1.3);
  const width = spanning.length && blocks.length <= MAX_SINGLE_ROW ? Infinity : squareWidth;
  let [x, y, height] = [0, spanning.length ? ROW * 2 : 0, 0];
  let widest = 0;
  for (const one of blocks) {
    if (x > 0 && x + one.width > width) [x, y, height] = [0, y + height, 0];
    const inset = folded.size && one.gap ? GAP * 0.75 : 0; // beside folded hosts, which stand closer
    for (const [id, at] of one.positions) positions.set(id, { x: x + at.x + inset, y: y + at.y + inset });
    x += one.width + one.gap + inset;
    widest = Math.max(widest, x - one.gap);
    height = Math.max(height, one.height + one.gap + inset);
  }
  // What joins hosts stands above them.
  spanning.forEach((node, index) => {
    positions.set(node.id, { x: ((index + 0.5) * widest) / spanning.length - STEP / 2, y: 0 });
  });
  return positions;
}

/**
 * @param {string} host
 * @param {Network} network
 */
function foldedBlock(host, network) {
  const nodes = network.onHost.get(host) ?? [];
  const { side } = dots(nodes.filter((node) => ENDPOINTS.has(node.kind)).length);
  const [width, height] = [Math.max(side, FOLDED.width), side + FOLDED.height];
  const positions = new Map(nodes.map((node) => [node.id, { x: width / 2, y: height / 2 }]));
  return { positions, width, height, gap: 0, area: width * height };
}

/**
 * The nodes of one host, from its upper left corner.
 * @param {string} host
 * @param {Network} network
 */
function block(host, network) {
  const nodes = network.onHost.get(host) ?? [];
  const bridges = nodes.filter((node) => BRIDGES.has(node.kind));
  const positions = /** @type {Map<string, Position>} */ (new Map());
  const placed = new Set(bridges.map((node) => node.id));
  let x = 0;
  let height = ROW;
  // Every other bridge stands higher: links between those that are no neighbours in the row show.
  const raised = bridges.length > 2 ? ROW / 2 : 0;
  // An uplink to a LAN stands above its bridge, because the LAN stands above the hosts.
  const leadsToLan = (/** @type {MapNode} */ node) =>
    node.kind === "uplink" && [...(network.neighbours.get(node.id) ?? [])].some((id) => network.byId.get(id)?.kind === "lan");
  const top = nodes.some(leadsToLan) ? ROW : 0;
  for (const [number, bridge] of [...bridges, null].entries()) {
    const linked = nodes.filter(
      (node) => !placed.has(node.id) && (!bridge || network.neighbours.get(bridge.id)?.has(node.id)),
    );
    if (!bridge && !linked.length) continue;
    for (const node of linked) placed.add(node.id);
    const [above, below] = [linked.filter(leadsToLan), linked.filter((node) => !leadsToLan(node))];
    const columns = Math.max(1, above.length, Math.min(below.length, Math.ceil(Math.sqrt(below.length * 1.5))));
    above.forEach((node, index) => positions.set(node.id, { x: x + (index + (columns - above.length) / 2) * STEP, y: -raised }));
    below.forEach((node, index) => {
      positions.set(node.id, { x: x + (index % columns) * STEP, y: top + ROW * (1 + Math.floor(index / columns)) });
    });
    if (bridge) positions.set(bridge.id, { x: x + ((columns - 1) * STEP) / 2, y: top - raised * (number % 2) });
    x += columns * STEP;
    height = Math.max(height, top + ROW * (1 + Math.ceil(below.length / columns)));
  }
  const width = Math.max(x, STEP);
  return { positions, width, height, gap: GAP, area: (width + GAP) * (height + GAP) };
}
