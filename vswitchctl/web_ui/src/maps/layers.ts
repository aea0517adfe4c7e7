/**
 * Lays out cards in layers from the top down, with dagre.
 *
 * Dagre reserves a column for a line in each layer that the line passes. A line bends only between layers, so
 * it cannot cross a card. The options are described at https://github.com/dagrejs/dagre/wiki.
 */

import { graphlib, layout } from "@dagrejs/dagre";
import { moved } from "./geometry";
import type { Line } from "./scene";
import type { Part, PlacedCard, Point, Size, SizedCard } from "./sizes";

const LAYER_GAP = 30;
const LABELLED_LAYER_GAP = 60;
const CARD_GAP = 14;
const PARALLEL_GAP = 10;
const MIN_CARDS_PER_LAYER = 4;

/** An invisible node above all cards. The lines that leave the group start at this node. */
const TOP = "top";

export function layOutLayers(boxes: SizedCard[], lines: Line[]): Part {
  const sized = new Map(boxes.map((box) => [box.card.id, box]));
  const endsOf = (line: Line) => [line.from, line.to].map((id) => (sized.has(id) ? id : TOP)) as Pair;
  const layerGap = lines.some(({ declared }) => declared) ? LABELLED_LAYER_GAP : LAYER_GAP;
  const graph = buildGraph(sized, lines.map(endsOf), layerGap);
  layout(graph);

  const center = (id: string) => graph.node(id) as Point;
  const layers = Map.groupBy(sized.values(), ({ card }) => center(card.id).y);
  const cards = new Map<string, PlacedCard>();
  for (const [middle, layer] of layers) {
    const y = middle - Math.max(...layer.map(({ height }) => height)) / 2;
    for (const box of layer) cards.set(box.card.id, { ...box, x: center(box.card.id).x - box.width / 2, y });
  }

  const routes = new Map<Line, Point[]>();
  for (const parallel of Map.groupBy(lines, (line) => endsOf(line).sort().join("\n")).values()) {
    parallel.forEach((line, index) => {
      const [upper, lower] = endsOf(line).sort((a, b) => center(a).y - center(b).y);
      const points = followEdge(
        graph.edge(upper, lower).points ?? [],
        cards.get(upper),
        cards.get(lower)!,
        layerGap,
      );
      const spread = Math.min(PARALLEL_GAP, (points.length > 4 ? CARD_GAP : 3 * CARD_GAP) / parallel.length);
      const route = points.map((point) =>
        moved(point, { x: (index - (parallel.length - 1) / 2) * spread, y: 0 }),
      );
      routes.set(line, route);
    });
  }

  return { cards: [...cards.values()], routes };
}

type Pair = [string, string];

/** Build a graph whose edges lead away from the top, in the order of a breadth-first search. */
function buildGraph(cards: Map<string, Size>, pairs: Pair[], layerGap: number) {
  const graph = new graphlib.Graph();
  graph.setGraph({ ranksep: layerGap, nodesep: CARD_GAP, edgesep: CARD_GAP });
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
function followEdge(
  points: Point[],
  upper: PlacedCard | undefined,
  lower: PlacedCard,
  layerGap: number,
): Point[] {
  const route = upper ? [{ x: upper.x + upper.width / 2, y: upper.y + upper.height }] : [];
  for (let gap = 1; gap < points.length - 1; gap += 2) {
    const { y } = points[gap];
    const previous = route.at(-1);
    if (previous) route.push({ x: previous.x, y: y - layerGap / 2 });
    route.push({
      x: gap === points.length - 2 ? lower.x + lower.width / 2 : points[gap + 1].x,
      y: y + layerGap / 2,
    });
  }
  return route;
}
