/**
 * Lays out the cards of one group in layers, with dagre.
 *
 * Dagre reserves a column for a line in each layer that the line passes. A line bends only between layers, so
 * it cannot cross a card. The options are described at https://github.com/dagrejs/dagre/wiki.
 */

import { graphlib, layout } from "@dagrejs/dagre";
import type { Group, Line } from "./scene";
import { labelWidth, type Point, type Size, sizeCard, type SizedCard, TITLE_INDENT } from "./sizes";

const LAYER_GAP = 30;
const CARD_GAP = 14;
const FRAME_PADDING = 12;
const PARALLEL_GAP = 10;
const MIN_CARDS_PER_LAYER = 4;
export const FRAME_TITLE_HEIGHT = 34;

/** An invisible node above all cards. The lines that leave the group start at this node. */
const TOP = "top";

export type PlacedCard = SizedCard & Point;

export interface GroupLayout extends Size {
  group: Group;
  cards: PlacedCard[];
  /** The points of each line, from top to bottom. */
  routes: Map<Line, Point[]>;
}

export function moved<T extends Point>(point: T, by: Point): T {
  return { ...point, x: point.x + by.x, y: point.y + by.y };
}

/** Return the layout of a group. `lines` are the lines that touch a card of the group. */
export function layOutGroup(group: Group, lines: Line[]): GroupLayout {
  const sized = new Map(group.cards.map((card) => [card.id, sizeCard(card, group.isFolded)]));
  const endsOf = (line: Line) => [line.from, line.to].map((id) => (sized.has(id) ? id : TOP)) as Pair;
  const graph = buildGraph(sized, lines.map(endsOf));
  layout(graph);

  const center = (id: string) => graph.node(id) as Point;
  const layers = Map.groupBy(sized.values(), ({ card }) => center(card.id).y);
  const cards = new Map<string, PlacedCard>();
  for (const [middle, layer] of layers) {
    const y = middle - Math.max(...layer.map(({ height }) => height)) / 2;
    for (const box of layer) cards.set(box.card.id, { ...box, x: center(box.card.id).x - box.width / 2, y });
  }

  const routes = new Map<Line, Point[]>();
  const exits: Point[] = [];
  for (const parallel of Map.groupBy(lines, (line) => endsOf(line).sort().join("\n")).values()) {
    parallel.forEach((line, index) => {
      const [upper, lower] = endsOf(line).sort((a, b) => center(a).y - center(b).y);
      const points = followEdge(graph.edge(upper, lower).points ?? [], cards.get(upper), cards.get(lower)!);
      const spread = Math.min(PARALLEL_GAP, (points.length > 4 ? CARD_GAP : 3 * CARD_GAP) / parallel.length);
      const route = points.map((point) =>
        moved(point, { x: (index - (parallel.length - 1) / 2) * spread, y: 0 }),
      );
      routes.set(line, route);
      if (upper === TOP) exits.push(route[0]);
    });
  }

  const corners = [...cards.values()].flatMap((card) => [
    card,
    moved(card, { x: card.width, y: card.height }),
  ]);
  const points = corners.length ? [...corners, ...[...routes.values()].flat()] : [{ x: 0, y: 0 }];
  const xs = points.map(({ x }) => x);
  const ys = points.map(({ y }) => y);
  const padding = group.hasFrame ? FRAME_PADDING : 0;
  const titleWidth = group.hasFrame ? TITLE_INDENT + labelWidth(group.name, "title") + padding : 0;
  // The lines that leave the group must pass to the right of its title.
  const margin = Math.max(padding, ...exits.map(({ x }) => titleWidth - (x - Math.min(...xs))));
  const offset = {
    x: margin - Math.min(...xs),
    y: (group.hasFrame ? FRAME_TITLE_HEIGHT : 0) - Math.min(...ys),
  };
  return {
    group,
    width: Math.max(titleWidth, Math.max(...xs) + offset.x + Math.min(margin, 2 * padding)),
    height: Math.max(...ys) + offset.y + padding,
    cards: [...cards.values()].map((card) => moved(card, offset)),
    routes: new Map([...routes].map(([line, route]) => [line, route.map((point) => moved(point, offset))])),
  };
}

type Pair = [string, string];

/** Build a graph whose edges lead away from the top, in the order of a breadth-first search. */
function buildGraph(cards: Map<string, Size>, pairs: Pair[]) {
  const graph = new graphlib.Graph();
  graph.setGraph({ ranksep: LAYER_GAP, nodesep: CARD_GAP, edgesep: CARD_GAP });
  graph.setNode(TOP, { width: 1, height: 1 });
  for (const [id, { width, height }] of cards) graph.setNode(id, { width, height });
  const neighbors = new Map([TOP, ...cards.keys()].map((id) => [id, new Set<string>()]));
  for (const [a, b] of pairs) {
    neighbors.get(a)?.add(b);
    neighbors.get(b)?.add(a);
  }
  function connect(parent: string, children: string[]) {
    // Many children are spread over several layers, so that the group does not become a thin strip.
    const perLayer = Math.max(MIN_CARDS_PER_LAYER, Math.ceil(Math.sqrt(1.5 * children.length)));
    children.forEach((child, index) =>
      graph.setEdge(parent, child, { minlen: 1 + Math.floor(index / perLayer) }),
    );
  }
  const visited = new Set<string>();
  const roots: string[] = [];
  for (const root of neighbors.keys()) {
    if (visited.has(root)) continue;
    if (root !== TOP) roots.push(root);
    const queue = new Set([root]);
    for (const id of queue) {
      visited.add(id);
      const children = [...(neighbors.get(id) ?? [])].filter((other) => !visited.has(other));
      connect(id, children);
      for (const child of children) queue.add(child);
    }
  }
  connect(TOP, roots);
  return graph;
}

/** Return the route of an edge. Dagre's points alternate between the layers and the gaps between them. */
function followEdge(points: Point[], upper: PlacedCard | undefined, lower: PlacedCard): Point[] {
  const route = upper ? [{ x: upper.x + upper.width / 2, y: upper.y + upper.height }] : [];
  for (let gap = 1; gap < points.length - 1; gap += 2) {
    const { y } = points[gap];
    const previous = route.at(-1);
    if (previous) route.push({ x: previous.x, y: y - LAYER_GAP / 2 });
    route.push({
      x: gap === points.length - 2 ? lower.x + lower.width / 2 : points[gap + 1].x,
      y: y + LAYER_GAP / 2,
    });
  }
  return route;
}
