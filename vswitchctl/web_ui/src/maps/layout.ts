/**
 * Arranges the groups of a map in rows that fill the window.
 *
 * The lines between groups run in lanes above each row and to the left of all rows, where there are no labels.
 * All lines to one shared card use the same lane, like the cable of a bus.
 */

import { moved } from "./geometry";
import { type GroupLayout, layOutGroup } from "./group_layout";
import { type Chip, type Group, type Line, MAX_UNFOLDED_NODES, type Scene } from "./scene";
import {
  type Box,
  type PlacedCard,
  type Point,
  type Size,
  sizeCard,
  type SizedCard,
  type Waypoint,
} from "./sizes";

const GROUP_GAP = 16;
const LANE_GAP = 14;

/** A single row is easiest to read. Several rows must enlarge the drawing by more than this factor. */
const SINGLE_ROW_BONUS = 1.2;

export type PlacedChip = Box & { chip: Chip; isDot: boolean };

export interface PlacedLine {
  line: Line;
  points: Waypoint[];
  /** The part of the line that no other line shares. The state of the link is shown there. */
  ownPoints: Waypoint[];
}

export interface Drawing extends Size {
  frames: (Box & { group: Group })[];
  cards: PlacedCard[];
  chips: PlacedChip[];
  lines: PlacedLine[];
}

/** Lay out each group, and return a function that arranges the groups for the size of a window. */
export function prepareLayout(scene: Scene): (window: Size) => Drawing {
  const groupOf = new Map(scene.groups.flatMap((group) => group.cards.map(({ id }) => [id, group] as const)));
  const shared = new Map(
    scene.shared.map((card) => [card.id, sizeCard(card, card.chips.length > MAX_UNFOLDED_NODES)]),
  );
  const lines = scene.lines.filter(({ from, to }) =>
    [from, to].every((id) => groupOf.has(id) || shared.has(id)),
  );
  const linesByGroup = new Map(scene.groups.map((group) => [group, [] as Line[]]));
  const laneNames = new Map<Line, string>();
  for (const line of lines) {
    const groups = new Set([groupOf.get(line.from), groupOf.get(line.to)]);
    for (const group of groups) if (group) linesByGroup.get(group)?.push(line);
    const sharedId = [line.from, line.to].find((id) => shared.has(id));
    if (sharedId || groups.size > 1) laneNames.set(line, sharedId ?? line.id);
  }
  const layouts = [...linesByGroup].map(([group, lines]) => layOutGroup(group, lines));
  const sharedCards = [...shared.values()];
  return (window) => {
    const scale = ({ width, height }: Size) => Math.min(window.width / width, window.height / height);
    let best = planRows([layouts], sharedCards, laneNames);
    for (let columns = layouts.length - 1; columns > 0; columns--) {
      const plan = planRows(wrap(layouts, rowWidth(layouts.slice(0, columns))), sharedCards, laneNames);
      if (scale(plan) > scale(best) * (best.rows.length > 1 ? 1 : SINGLE_ROW_BONUS)) best = plan;
    }
    return draw(best, sharedCards, laneNames);
  };
}

function rowWidth(boxes: Size[]): number {
  return boxes.reduce((width, box) => width + box.width + GROUP_GAP, -GROUP_GAP);
}

function rowHeight(boxes: Size[]): number {
  return Math.max(0, ...boxes.map(({ height }) => height));
}

/** Break groups into rows. A row may exceed `width` a little, so that similar groups form equal rows. */
function wrap(layouts: GroupLayout[], width: number): GroupLayout[][] {
  const rows: GroupLayout[][] = [];
  let x = Infinity;
  for (const layout of layouts) {
    if (x + layout.width / 2 > width) {
      rows.push([]);
      x = 0;
    }
    rows.at(-1)?.push(layout);
    x += layout.width + GROUP_GAP;
  }
  return rows;
}

interface Row {
  layouts: GroupLayout[];
  y: number;
  /** The y coordinate of each lane above the row. */
  lanes: Map<string, number>;
}

interface Plan extends Size {
  rows: Row[];
  /** The x coordinate of each lane that joins several rows. */
  risers: Map<string, number>;
}

function planRows(groupRows: GroupLayout[][], shared: SizedCard[], laneNames: Map<Line, string>): Plan {
  const risers = new Map<string, number>();
  const earlierLanes = new Set<string>();
  let y = shared.length ? rowHeight(shared) : -LANE_GAP;
  const rows = groupRows.map((layouts, index) => {
    const used = layouts.flatMap(({ routes }) =>
      [...routes.keys()].flatMap((line) => laneNames.get(line) ?? []),
    );
    const lanes = new Map<string, number>();
    for (const name of new Set([...(index ? [] : shared.map(({ card }) => card.id)), ...used])) {
      y += LANE_GAP;
      lanes.set(name, y);
      if (earlierLanes.has(name) && !risers.has(name)) risers.set(name, risers.size * LANE_GAP);
      earlierLanes.add(name);
    }
    const row = { layouts, lanes, y: y + LANE_GAP };
    y = row.y + rowHeight(layouts);
    return row;
  });
  const width = risers.size * LANE_GAP + Math.max(1, rowWidth(shared), ...groupRows.map(rowWidth));
  return { rows, risers, width, height: Math.max(1, y) };
}

function draw(
  { rows, risers, width, height }: Plan,
  shared: SizedCard[],
  laneNames: Map<Line, string>,
): Drawing {
  const frames: Drawing["frames"] = [];
  const cards: PlacedCard[] = [];
  const pieces: { line: Line; row: Row; points: Point[] }[] = [];
  const rowStart = (boxes: Size[]) => (risers.size * LANE_GAP + width - rowWidth(boxes)) / 2;

  for (const row of rows) {
    const origin = { x: rowStart(row.layouts), y: row.y };
    for (const { group, ...layout } of row.layouts) {
      if (group.hasFrame)
        frames.push({ ...origin, width: layout.width, height: rowHeight(row.layouts), group });
      cards.push(...layout.cards.map((card) => moved(card, origin)));
      for (const [line, points] of layout.routes)
        pieces.push({ line, row, points: points.map((point) => moved(point, origin)) });
      origin.x += layout.width + GROUP_GAP;
    }
  }

  // A single shared card is centered above its lines, and any other cards are centered above the groups.
  const drops = pieces
    .filter(({ line, row }) => row === rows[0] && laneNames.get(line) === shared[0]?.card.id)
    .map(({ points }) => points[0].x);
  let x = rowStart(shared);
  if (shared.length === 1 && drops.length) {
    const median = (drops[(drops.length - 1) >> 1] + drops[drops.length >> 1]) / 2;
    x = Math.max(0, Math.min(median - shared[0].width / 2, width - shared[0].width));
  }
  for (const box of shared) {
    cards.unshift({ ...box, x, y: 0 });
    for (const line of laneNames.keys()) {
      if (line.from !== box.card.id && line.to !== box.card.id) continue;
      pieces.unshift({ line, row: rows[0], points: [{ x: x + box.width / 2, y: box.height }] });
    }
    x += box.width + GROUP_GAP;
  }

  const lines = [...Map.groupBy(pieces, ({ line }) => line)].map(([line, halves]): PlacedLine => {
    const lane = laneNames.get(line);
    if (!lane) return { line, points: halves[0].points, ownPoints: halves[0].points };
    const [first = [], second = []] = halves.map(({ row, points }) => [
      { x: points[0].x, y: row.lanes.get(lane)! },
      ...points,
    ]);
    const riser =
      halves[0]?.row === halves[1]?.row
        ? []
        : halves.map(({ row }) => ({ x: risers.get(lane)!, y: row.lanes.get(lane)! }));
    const points = [...first.toReversed(), ...riser, ...second];
    return { line, points, ownPoints: lane === line.id ? points : second };
  });
  const chips = cards.flatMap((box) =>
    box.card.chips.map((chip, index) => ({ ...moved(box.chipBox(index), box), chip, isDot: box.hasDots })),
  );
  return { width, height, frames, cards, chips, lines };
}
