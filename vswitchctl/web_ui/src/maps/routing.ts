/** Draws straight lines between placed cards. WebCola finds the detour if another card is in the way. */

import { Layout, Rectangle } from "webcola";
import { boxAround, cornersOf, distance, grown, middleOf, moved, overlaps } from "./geometry";
import type { Line } from "./scene";
import type { Box, Part, PlacedCard, Point } from "./sizes";

/** The distance that a line keeps from other cards. It must be less than half of the gap between two cards. */
const CLEARANCE = 7;
const PARALLEL_GAP = 9;
const EXIT_HEIGHT = 24;

/** With `hasRows`, a line between two rows runs from the bottom of one card to the top of the other. */
export function routeLines(cards: PlacedCard[], lines: Line[], hasRows: boolean): Part["routes"] {
  const byId = new Map(cards.map((box) => [box.card.id, box]));
  const top = Math.min(...cards.map(({ y }) => y)) - EXIT_HEIGHT;
  const exits: Point[] = [];

  function findExit(card: Box): Box {
    const exit = { x: middleOf(card).x, y: top };
    while (exits.some((other) => distance(other, exit) < PARALLEL_GAP)) exit.x += PARALLEL_GAP;
    exits.push(exit);
    return { ...exit, width: 0, height: 0 };
  }

  const routes: Part["routes"] = new Map();
  for (const parallel of Map.groupBy(lines, ({ from, to }) => [from, to].sort().join("\n")).values()) {
    const ends: Box[] = [parallel[0].from, parallel[0].to].flatMap((id) => byId.get(id) ?? []);
    if (ends.length === 1) ends.push(findExit(ends[0]));
    const [upper, lower] = ends.sort((a, b) => a.y - b.y);
    const others = cards.filter((card) => card !== upper && card !== lower);
    const connect = hasRows && upper.y < lower.y ? betweenRows : betweenBorders;
    const isBlocked = others.some((card) => crosses(connect(upper, lower, 0), card));
    const detour = isBlocked && findDetour(upper, lower, others);
    parallel.forEach((line, index) => {
      const gap = (index - (parallel.length - 1) / 2) * PARALLEL_GAP;
      // A detour has only its clearance to spare.
      const route = detour ? shifted(detour, gap / parallel.length) : connect(upper, lower, gap);
      const points = route.map(({ x, y }) => ({ x, y, isSharp: true }));
      routes.set(line, points);
    });
  }
  return routes;
}

/** Each line leaves a card on the side to which it leads, so that the lines of a card fan out. */
function betweenRows(upper: Box, lower: Box, gap: number): Point[] {
  const from = { x: middleOf(upper).x + gap, y: upper.y + upper.height };
  const to = { x: middleOf(lower).x + gap, y: lower.y };
  const lean = (0.8 * Math.atan2(to.x - from.x, 2 * (to.y - from.y))) / Math.PI;
  return [moved(from, { x: lean * upper.width, y: 0 }), moved(to, { x: -lean * lower.width, y: 0 })];
}

function betweenBorders(a: Box, b: Box, gap: number): Point[] {
  const [from, to] = shifted([middleOf(a), middleOf(b)], gap);
  const border = (box: Box) => rectangleOf(box).lineIntersections(from.x, from.y, to.x, to.y).at(0);
  return [border(a) ?? from, border(b) ?? to];
}

function rectangleOf({ x, y, width, height }: Box): Rectangle {
  return new Rectangle(x, x + width, y, y + height);
}

/** Check whether a route passes through a box, or too close to it. */
export function crosses(route: Point[], obstacle: Box): boolean {
  const box = grown(obstacle, CLEARANCE - 1);
  return route.slice(1).some((to, index) => {
    const from = route[index];
    const isAside = Math.max(from.x, to.x) < box.x || Math.min(from.x, to.x) > box.x + box.width;
    return !isAside && rectangleOf(box).lineIntersections(from.x, from.y, to.x, to.y).length > 0;
  });
}

function findDetour(from: Box, to: Box, others: Box[]): Point[] {
  // The search takes cubic time, so it gets only the cards that a short detour could meet.
  const inTheWay = others.filter((card) => crosses([middleOf(from), middleOf(to)], card));
  const region = grown(boxAround([from, to, ...inTheWay].flatMap(cornersOf)), 2 * CLEARANCE);
  const nodes = [from, to, ...others.filter((card) => overlaps(card, region))].map((box, index) => ({
    ...middleOf(box),
    index,
    bounds: rectangleOf(grown(box, CLEARANCE)),
    innerBounds: rectangleOf(grown(box, 0.5)),
  }));
  const router = new Layout().nodes(nodes);
  router.prepareEdgeRouting();
  return router.routeEdge({ source: nodes[0], target: nodes[1] }, 0, undefined);
}

/** Return a copy of a route that runs beside it. */
function shifted(route: Point[], gap: number): Point[] {
  const from = route[0];
  const to = route.at(-1)!;
  const share = gap / Math.max(1, distance(from, to));
  const offset = { x: (to.y - from.y) * share, y: (from.x - to.x) * share };
  return route.map((point) => moved(point, offset));
}
