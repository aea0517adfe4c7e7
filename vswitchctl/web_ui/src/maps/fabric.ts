/** Lays out linked bridges: in rows if the daemon has found their tiers, and otherwise as a mesh. */

import { placeAsMesh } from "./mesh";
import { routeLines } from "./routing";
import { placeInRows } from "./rows";
import type { Line } from "./scene";
import type { Part, SizedCard } from "./sizes";

export function layOutFabric(boxes: SizedCard[], lines: Line[]): Part {
  const ids = new Set(boxes.map(({ card }) => card.id));
  const innerLines = lines.filter(({ from, to }) => ids.has(from) && ids.has(to));
  const hasRows = new Set(boxes.flatMap(({ card }) => card.node?.tier ?? [])).size > 1;
  const cards = hasRows ? placeInRows(boxes, innerLines) : placeAsMesh(boxes, innerLines);
  return { cards, routes: routeLines(cards, lines, hasRows) };
}
