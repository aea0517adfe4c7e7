/** Lays out the cards of one group. Each fabric of linked bridges gets a drawing of its own. */

import { graphlib } from "@dagrejs/dagre";
import { layOutFabric } from "./fabric";
import { boxAround, cornersOf, moved } from "./geometry";
import { layOutLayers } from "./layers";
import type { Group, Line } from "./scene";
import { type Box, labelWidth, type Part, type Size, sizeCard, type SizedCard, TITLE_INDENT } from "./sizes";

const FRAME_PADDING = 12;
const FRAME_TITLE_HEIGHT = 34;
const PART_GAP = 40;
const MIN_SWITCHES_IN_FABRIC = 3;

/** The ratio of width to height that several parts approach, which is that of a usual window. */
const ASPECT = 1.7;

export interface GroupLayout extends Part, Size {
  group: Group;
}

/** Return the layout of a group. `lines` are the lines that touch a card of the group. */
export function layOutGroup(group: Group, lines: Line[]): GroupLayout {
  const sized = new Map(group.cards.map((card) => [card.id, sizeCard(card, group.isFolded)]));
  const isExit = ({ from, to }: Line) => !sized.has(from) || !sized.has(to);
  const innerLines = lines.filter((line) => !isExit(line));
  const fabrics = findFabrics(sized, innerLines);
  const inFabrics = new Set(fabrics.flat());
  const others = [...sized.values()].filter((box) => !inFabrics.has(box));
  const parts = fabrics.map((boxes) => layOutFabric(boxes, linesOf(boxes, lines)));
  if (others.length) parts.unshift(layOutLayers(others, linesOf(others, lines)));
  const content = pack(parts, isExit);

  const box = boundsOf(content);
  const exits = [...content.routes].filter(([line]) => isExit(line)).map(([, route]) => route[0]);
  const padding = group.hasFrame ? FRAME_PADDING : 0;
  const titleWidth = group.hasFrame ? TITLE_INDENT + labelWidth(group.name, "title") + padding : 0;
  // The lines that leave the group must pass to the right of its title.
  const margin = Math.max(padding, ...exits.map(({ x }) => titleWidth - (x - box.x)));
  const top = group.hasFrame ? FRAME_TITLE_HEIGHT : 0;
  return {
    group,
    width: Math.max(titleWidth, margin + box.width + Math.min(margin, 2 * padding)),
    height: top + box.height + padding,
    ...placedAt(content, margin, top),
  };
}

/** Return the sets of linked cards that have enough switches for a shape such as a tree or a ring. */
function findFabrics(cards: Map<string, SizedCard>, lines: Line[]): SizedCard[][] {
  const graph = new graphlib.Graph();
  for (const { from, to } of lines) graph.setEdge(from, to);
  const isSwitch = ({ card }: SizedCard) => card.kind === "bridge" || card.kind === "linux-bridge";
  return graphlib.alg
    .components(graph)
    .map((ids) => ids.map((id) => cards.get(id)!))
    .filter((boxes) => boxes.filter(isSwitch).length >= MIN_SWITCHES_IN_FABRIC);
}

function linesOf(boxes: SizedCard[], lines: Line[]): Line[] {
  const ids = new Set(boxes.map(({ card }) => card.id));
  return lines.filter(({ from, to }) => ids.has(from) || ids.has(to));
}

function boundsOf({ cards, routes }: Part): Box {
  if (!cards.length) return { x: 0, y: 0, width: 0, height: 0 };
  return boxAround([...cards.flatMap(cornersOf), ...[...routes.values()].flat()]);
}

/** Return a copy of a part whose upper left corner is at the given place. */
function placedAt(part: Part, x: number, y: number): Part {
  const box = boundsOf(part);
  const offset = { x: x - box.x, y: y - box.y };
  const routes: Part["routes"] = new Map();
  for (const [line, route] of part.routes) {
    const points = route.map((point) => moved(point, offset));
    routes.set(line, points);
  }
  return { cards: part.cards.map((card) => moved(card, offset)), routes };
}

/** Put parts in rows. Those with lines that leave the group stay in the first row, where nothing is above them. */
function pack(parts: Part[], isExit: (line: Line) => boolean): Part {
  const hasExit = (part: Part) => [...part.routes.keys()].some(isExit);
  const area = parts.map(boundsOf).reduce((sum, { width, height }) => sum + width * height, 0);
  const rowWidth = Math.sqrt(ASPECT * area);
  const placed: Part[] = [];
  let x = 0;
  let y = 0;
  let bottom = 0;
  for (const part of [...parts.filter(hasExit), ...parts.filter((part) => !hasExit(part))]) {
    const { width, height } = boundsOf(part);
    if (x > 0 && x + width / 2 > rowWidth && !hasExit(part)) {
      x = 0;
      y = bottom + PART_GAP;
    }
    placed.push(placedAt(part, x, y));
    x += width + PART_GAP;
    bottom = Math.max(bottom, y + height);
  }
  return {
    cards: placed.flatMap(({ cards }) => cards),
    routes: new Map(placed.flatMap(({ routes }) => [...routes])),
  };
}
