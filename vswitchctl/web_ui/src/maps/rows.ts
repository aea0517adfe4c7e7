/** Puts the bridges of a fabric in the rows that the daemon has found, with the endpoints at the bottom. */

import type { Line } from "./scene";
import type { PlacedCard, SizedCard } from "./sizes";

const CARD_GAP = 16;
const MIN_ROW_GAP = 80;

/** The gap between rows grows with their width, so that long lines do not run almost horizontally. */
const ROW_GAP_PER_WIDTH = 0.13;

export function placeInRows(boxes: SizedCard[], lines: Line[]): PlacedCard[] {
  const places = findPlaces(boxes, lines);
  const placeOf = ({ card }: SizedCard) => places.get(card.id)!;
  const sorted = boxes.toSorted(
    (a, b) => placeOf(b).tier - placeOf(a).tier || placeOf(a).column - placeOf(b).column,
  );
  return spread([...Map.groupBy(sorted, (box) => placeOf(box).tier).values()]);
}

/** An uplink has a row of its own above all bridges, and an endpoint that has a card is below them. */
function findPlaces(boxes: SizedCard[], lines: Line[]) {
  const cards = new Map(boxes.map(({ card }) => [card.id, card]));
  const columnOf = (id: string) => cards.get(id)?.node?.column;
  const places = new Map<string, { tier: number; column: number }>();
  for (const { id, kind, node } of cards.values()) {
    const line = lines.find(({ from, to }) => from === id || to === id)!;
    places.set(id, {
      tier: node?.tier ?? (kind === "uplink" ? boxes.length : -1),
      column: columnOf(id) ?? columnOf(line.from) ?? columnOf(line.to) ?? 0,
    });
  }
  return places;
}

/** Spread each row evenly over the width of the widest, which centers a parent above its children. */
function spread(rows: SizedCard[][]): PlacedCard[] {
  const cardsWidth = (row: SizedCard[]) => row.reduce((sum, { width }) => sum + width, 0);
  const width = Math.max(...rows.map((row) => cardsWidth(row) + row.length * CARD_GAP));
  const rowGap = Math.max(MIN_ROW_GAP, ROW_GAP_PER_WIDTH * width);
  const cards: PlacedCard[] = [];
  let y = 0;
  for (const row of rows) {
    const gap = (width - cardsWidth(row)) / row.length;
    let x = gap / 2;
    for (const box of row) {
      cards.push({ ...box, x, y });
      x += box.width + gap;
    }
    y += Math.max(...row.map(({ height }) => height)) + rowGap;
  }
  return cards;
}
