/** Measures labels, and calculates the size of a card from its labels and chips. */

import { signal } from "@preact/signals";
import { isPhone } from "../state/screen";
import type { Card, Line } from "./scene";

export interface Point {
  x: number;
  y: number;
}

export interface Size {
  width: number;
  height: number;
}

export type Box = Point & Size;

/** These fonts must match maps.css. */
const FONTS = { title: "600 14px", detail: "12px", small: "11px" };
const MAX_LABEL_LENGTH = 28;

export const CARD_PADDING = 10;
export const TITLE_INDENT = 32;
export const TITLE_HEIGHT = 28;
export const DETAIL_HEIGHT = 16;
export const SMALL_HEIGHT = 14;
export const CHIP_INDENT = 24;
const CHIP_HEIGHT = 24;
const DOT_SIZE = 10;
const NOTE_GAP = 16;

let context: CanvasRenderingContext2D | undefined;
let family: string | undefined;
const widths = new Map<string, number>();

/** A number that grows whenever a font has been loaded, which changes the widths of the labels. */
export const fontRevision = signal(0);
document.fonts.addEventListener("loadingdone", () => {
  widths.clear();
  fontRevision.value++;
});

/** Shorten a long label in the middle, because similar names often differ only in their last characters. */
export function shorten(text: string): string {
  const half = MAX_LABEL_LENGTH / 2;
  return text.length > MAX_LABEL_LENGTH ? `${text.slice(0, half)}…${text.slice(1 - half)}` : text;
}

export function labelWidth(text: string, font: keyof typeof FONTS): number {
  let width = widths.get(font + text);
  if (width === undefined) {
    context ??= document.createElement("canvas").getContext("2d")!;
    family ??= getComputedStyle(document.body).fontFamily;
    context.font = `${FONTS[font]} ${family}`;
    context.textRendering = "geometricPrecision";
    width = Math.ceil(context.measureText(shorten(text)).width);
    widths.set(font + text, width);
  }
  return width;
}

export interface SizedCard extends Size {
  card: Card;
  hasDots: boolean;
  /** Return the box of a chip, relative to the card. */
  chipBox: (index: number) => Box;
}

export type PlacedCard = SizedCard & Point;

/** A point of a line. A diagonal step is a curve, unless one of its points has `isSharp`. */
export type Waypoint = Point & { isSharp?: boolean };

/** Cards and their lines, in any coordinates. A line that leaves the part starts above all cards. */
export interface Part {
  cards: PlacedCard[];
  routes: Map<Line, Waypoint[]>;
}

function chipTextWidth({ name, note, declared = [] }: Card["chips"][number]): number {
  const firstLine = labelWidth(name, "detail") + (note ? NOTE_GAP + labelWidth(note, "detail") : 0);
  return Math.max(firstLine, ...declared.map((text) => labelWidth(text, "small")));
}

export function sizeCard(card: Card, hasDots: boolean): SizedCard {
  const { chips, details = [] } = card;
  const textWidth = Math.max(
    TITLE_INDENT - CARD_PADDING + labelWidth(card.name, "title"),
    ...details.map((text) => labelWidth(text, "detail")),
  );
  const gap = hasDots ? 3 : 6;
  const extraLines = Math.max(0, ...chips.map(({ declared = [] }) => declared.length));
  const height = hasDots ? DOT_SIZE : CHIP_HEIGHT + extraLines * SMALL_HEIGHT;
  const width = hasDots ? DOT_SIZE : CHIP_INDENT + 8 + Math.max(0, ...chips.map(chipTextWidth));
  // The chips form a block that is wider than high, except for the named chips on a phone.
  const aspectWithNames = isPhone.peek() ? 0.4 : 5;
  const aspect = hasDots ? 2.1 : aspectWithNames;
  const balancedColumns = Math.round(Math.sqrt((aspect * chips.length * (height + gap)) / (width + gap)));
  const columns = Math.max(1, balancedColumns, Math.floor((textWidth + gap) / (width + gap)));
  const innerWidth = Math.max(textWidth, columns * (width + gap) - gap);
  const step = hasDots ? width + gap : (innerWidth + gap) / columns;
  const top = TITLE_HEIGHT + details.length * DETAIL_HEIGHT + 6;
  const rows = Math.ceil(chips.length / columns);
  const chipsHeight = rows ? rows * (height + gap) - gap + CARD_PADDING : 0;
  return {
    card,
    hasDots,
    width: innerWidth + 2 * CARD_PADDING,
    height: top + chipsHeight,
    chipBox: (index) => ({
      x: CARD_PADDING + (index % columns) * step,
      y: top + Math.floor(index / columns) * (height + gap),
      width: step - gap,
      height,
    }),
  };
}
