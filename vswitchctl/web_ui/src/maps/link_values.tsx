/**
 * Shows the load of the links and the values that they emulate.
 *
 * Only these components read the rates, so new rates neither lay out nor render the rest of the map again.
 */

import { computed } from "@preact/signals";
import { formatRate } from "../format";
import { ratesOfLink } from "../objects/link_rates";
import { distance, grown, overlaps } from "./geometry";
import type { Drawing, PlacedLine } from "./layout";
import { crosses } from "./routing";
import { pathData } from "./shapes";
import { site } from "./site";
import { type Box, labelWidth, type Point, shorten, SMALL_HEIGHT } from "./sizes";

/** A link counts as idle below this many bit/s, because the probes that watch a link cause some traffic. */
const IDLE_RATE = 20_000;

/** A link without a declared rate is drawn on a logarithmic scale that ends at this many bit/s. */
const FULL_RATE = 1e10;

/** The places that a label tries in turn, as shares of the length of its line. */
const LABEL_PLACES = [0.5, 0.38, 0.62, 0.26, 0.74, 0.16, 0.84];
const LABEL_PADDING = 3;

interface Load {
  text: string;
  /** How full the link is drawn, from 0 to 1. */
  share: number;
}

/** The load of each link that is not idle, in its busier direction. */
const loads = computed(() => {
  const loads = new Map<string, Load>();
  for (const { id, a, b, rate: limit } of site.value.links) {
    const rates = ratesOfLink(id, a.kind === "bridge" ? a.name : b.name);
    const bytes = rates ? Math.max(rates.sent, rates.received) : 0;
    const bits = 8 * bytes;
    if (bits < Math.min(IDLE_RATE, (limit ?? Infinity) / 2)) continue;
    const share = limit ? bits / limit : Math.log(bits / IDLE_RATE) / Math.log(FULL_RATE / IDLE_RATE);
    loads.set(id, { text: formatRate(bytes), share: Math.min(1, share) });
  }
  return loads;
});

export function BusyLines({ drawing }: { drawing: Drawing }) {
  return (
    <g>
      {drawing.lines.map(({ line, ownPoints }) => {
        const load = loads.value.get(line.id);
        return (
          load && (
            <path
              key={line.id}
              class="map-load"
              data-load={line.id}
              d={pathData(ownPoints)}
              stroke-width={2 + 5 * load.share}
            />
          )
        );
      })}
    </g>
  );
}

/** The link of an endpoint has no line, so its load is a bar below the endpoint. */
export function BusyChips({ drawing }: { drawing: Drawing }) {
  return (
    <g>
      {drawing.chips.map(({ chip, x, y, width, height }) => {
        const load = loads.value.get(chip.link ?? "");
        return (
          load && (
            <path
              key={chip.key}
              class="map-load"
              data-load={chip.link}
              d={`M${x} ${y + height}h${width * Math.max(0.1, load.share)}`}
              stroke-width={3}
            />
          )
        );
      })}
    </g>
  );
}

/** A label is omitted if it has no free place. The page of each bridge lists the values of all its links. */
export function LinkLabels({ drawing, showsLoad }: { drawing: Drawing; showsLoad?: boolean }) {
  const loadOf = ({ line }: PlacedLine) => (showsLoad ? loads.value.get(line.id) : undefined);
  const taken: Box[] = [...drawing.cards];
  const labels = [];
  // The busy links choose their places first.
  for (const placed of [...drawing.lines.filter(loadOf), ...drawing.lines.filter((line) => !loadOf(line))]) {
    const { id, declared = [] } = placed.line;
    const load = loadOf(placed);
    const texts = load ? [load.text, ...declared] : declared;
    const box = texts.length > 0 && findPlace(placed.ownPoints, texts, taken, drawing.lines);
    if (!box) continue;
    taken.push(box);
    labels.push(
      <g key={id} class="map-label" data-label={id} transform={`translate(${box.x} ${box.y})`}>
        <title>{id.split("/").at(-1)}</title>
        <rect width={box.width} height={box.height} rx={4} />
        {texts.map((text, index) => (
          <text class={load && !index ? "rate" : ""} x={box.width / 2} y={(index + 1) * SMALL_HEIGHT - 2}>
            {shorten(text)}
          </text>
        ))}
      </g>,
    );
  }
  return <g>{labels}</g>;
}

/** Return the free place on a line that the fewest lines cross, because a label on a crossing is ambiguous. */
function findPlace(route: Point[], texts: string[], taken: Box[], lines: PlacedLine[]): Box | undefined {
  const width = Math.max(...texts.map((text) => labelWidth(text, "small"))) + 2 * LABEL_PADDING;
  const height = texts.length * SMALL_HEIGHT + 2;
  let best: Box | undefined;
  let fewest = Infinity;
  for (const share of LABEL_PLACES) {
    const { x, y } = pointAlong(route, share);
    const box = { x: x - width / 2, y: y - height / 2, width, height };
    if (taken.some((other) => overlaps(box, other))) continue;
    const core = grown(box, -LABEL_PADDING);
    const crossings = lines.filter(({ points }) => crosses(points, core)).length;
    if (crossings <= 1) return box;
    if (crossings < fewest) {
      best = box;
      fewest = crossings;
    }
  }
  return best;
}

function pointAlong(route: Point[], share: number): Point {
  const lengths = route.slice(1).map((point, index) => distance(route[index], point));
  let rest = share * lengths.reduce((sum, length) => sum + length, 0);
  for (const [index, length] of lengths.entries()) {
    if (rest < length) {
      const from = route[index];
      const to = route[index + 1];
      return { x: from.x + ((to.x - from.x) * rest) / length, y: from.y + ((to.y - from.y) * rest) / length };
    }
    rest -= length;
  }
  return route[0];
}
