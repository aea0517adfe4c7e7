/** The SVG elements of a map. */

import {
  Box as Cube,
  Cable,
  Cloud,
  EthernetPort,
  Monitor,
  Network,
  Router,
  Server,
  Split,
  Users,
  Waypoints,
} from "lucide-preact";
import type { ComponentChildren } from "preact";
import { useLayoutEffect, useRef } from "preact/hooks";
import { tenantColor } from "../state/tenants";
import type { Drawing, PlacedChip, PlacedLine } from "./layout";
import { type Item, kindName, statesOf } from "./scene";
import {
  type Box,
  CARD_PADDING,
  CHIP_INDENT,
  DETAIL_HEIGHT,
  type Point,
  shorten,
  TITLE_HEIGHT,
  TITLE_INDENT,
  SMALL_HEIGHT,
  type Waypoint,
} from "./sizes";

const ICONS = {
  host: Server,
  tenant: Users,
  router: Router,
  network: Network,
  outside: Cloud,
  bridge: Split,
  "linux-bridge": Split,
  uplink: EthernetPort,
  lan: Cable,
  overlay: Waypoints,
  vm: Monitor,
  other: Cube,
};

/** A symbol repeats the state that a color shows. */
const STATE_SYMBOLS: Record<string, string> = {
  down: "×",
  failed: "×",
  degraded: "!",
  "at-risk": "!",
  bypasses: "!",
  unknown: "?",
  stale: "?",
};

const MOVE_DURATION_MS = 1500;

/** Additional CSS classes, such as "selected" or "path", by the id of an item or a link. */
export type Marks = ReadonlyMap<string, string>;

interface ShapesProps {
  drawing: Drawing;
  marks: Marks;
  /** Elements that are drawn on the plain lines, and below the states of the links. */
  children?: ComponentChildren;
}

export function Shapes({ drawing, marks, children }: ShapesProps) {
  return (
    <>
      <defs>
        {Object.entries(ICONS).map(([kind, Icon]) => (
          <symbol key={kind} id={`map-icon-${kind}`} viewBox="0 0 24 24">
            <Icon />
          </symbol>
        ))}
      </defs>
      <g>
        {drawing.frames.map((box) => (
          <Panel
            key={box.group.id}
            shape="map-frame"
            item={box.group}
            box={box}
            mark={marks.get(box.group.id)}
          />
        ))}
      </g>
      <g>
        {drawing.lines.map(({ line, points }) => (
          <path key={line.id} class={`map-wire ${line.isTunnel ? "tunnel" : ""}`} d={pathData(points)} />
        ))}
      </g>
      {children}
      <g>
        {drawing.lines.map((placed) => (
          <Link key={placed.line.id} {...placed} mark={marks.get(placed.line.id)} />
        ))}
      </g>
      <g>
        {drawing.cards.map((box) => (
          <Panel key={box.card.id} shape="map-card" item={box.card} box={box} mark={marks.get(box.card.id)} />
        ))}
      </g>
      <g>
        {drawing.chips.map((box) => (
          <Endpoint
            key={box.chip.key}
            box={box}
            mark={(box.chip.link && marks.get(box.chip.link)) ?? marks.get(box.chip.id)}
          />
        ))}
      </g>
    </>
  );
}

/** Return an SVG path through the points. A diagonal step becomes a curve within the same rectangle. */
export function pathData(points: Waypoint[]): string {
  return points
    .map(({ x, y, isSharp }, index) => {
      const from = points[index - 1];
      if (!from) return `M${x} ${y}`;
      const middle = (from.y + y) / 2;
      const isStraight = isSharp || from.isSharp || from.x === x || from.y === y;
      return isStraight ? `L${x} ${y}` : `C${from.x} ${middle} ${x} ${middle} ${x} ${y}`;
    })
    .join("");
}

function Link({ line, points, ownPoints, mark = "" }: PlacedLine & { mark?: string }) {
  const states = statesOf(line);
  return (
    <path
      class={["map-link", ...states, mark].join(" ")}
      data-link={line.id}
      data-from={line.from}
      data-to={line.to}
      d={pathData(mark && !states.length ? points : ownPoints)}
    />
  );
}

function describe(item: Item): string {
  const { node, details = [] } = item;
  const facts = node
    ? [
        node.host && `on host ${node.host}`,
        ...node.networks.map((name) => `in network ${name}`),
        ...node.addresses,
      ]
    : details;
  const tenant = item.tenant && item.kind !== "tenant" && `tenant ${item.tenant}`;
  return [`${kindName(item.kind)} ${item.name}`, ...statesOf(item), tenant, ...facts]
    .filter(Boolean)
    .join(", ");
}

function itemAttributes(shape: string, item: Item, { x, y }: Point, mark = "") {
  return {
    class: [shape, ...statesOf(item), mark].join(" "),
    role: "button" as const,
    tabindex: -1,
    transform: `translate(${x} ${y})`,
    style: item.tenant ? { "--tint": tenantColor(item.tenant) } : undefined,
    "data-id": item.id,
    "data-kind": item.kind,
    "data-host": item.node?.host,
  };
}

function KindIcon({ kind, x, y, size }: Point & { kind: string; size: number }) {
  return <use href={`#map-icon-${kind in ICONS ? kind : "other"}`} x={x} y={y} width={size} height={size} />;
}

function StateSymbol({ item, x, y }: Point & { item: Item }) {
  const symbol = statesOf(item)
    .map((state) => STATE_SYMBOLS[state])
    .find(Boolean);
  if (!symbol) return null;
  return (
    <g class="map-state">
      <circle cx={x} cy={y} r={6.5} />
      <text x={x} y={y + 3.8}>
        {symbol}
      </text>
    </g>
  );
}

function Panel({ shape, item, box, mark }: { shape: string; item: Item; box: Box; mark?: string }) {
  return (
    <g {...itemAttributes(shape, item, box, mark)}>
      <title>{describe(item)}</title>
      <rect width={box.width} height={box.height} rx={8} />
      <KindIcon kind={item.kind} x={CARD_PADDING} y={9} size={16} />
      <text class="map-title" x={TITLE_INDENT} y={22}>
        {shorten(item.name)}
      </text>
      {item.details?.map((text, index) => (
        <text class="map-detail" x={CARD_PADDING} y={TITLE_HEIGHT + 12 + index * DETAIL_HEIGHT}>
          {shorten(text)}
        </text>
      ))}
      <StateSymbol item={item} x={box.width - 2} y={2} />
    </g>
  );
}

function Endpoint({ box, mark }: { box: PlacedChip; mark?: string }) {
  const { chip, isDot, width, height } = box;
  const element = useRef<SVGGElement>(null);
  const previous = useRef(box);
  useLayoutEffect(() => {
    const from = previous.current;
    previous.current = box;
    if (from.chip.node?.host === chip.node?.host || matchMedia("(prefers-reduced-motion)").matches) return;
    const place = ({ x, y }: Point, scale: number) => ({
      transform: `translate(${x}px, ${y}px) scale(${scale})`,
    });
    const middle = { x: (from.x + box.x) / 2, y: (from.y + box.y) / 2 - height };
    element.current?.animate([place(from, 1), place(middle, isDot ? 3 : 1.2), place(box, 1)], {
      duration: MOVE_DURATION_MS,
      easing: "ease-in-out",
    });
  }, [box]);
  return (
    <g
      ref={element}
      {...itemAttributes(isDot ? "map-dot" : "map-chip", chip, box, mark)}
      data-link={chip.link}
    >
      <title>{describe(chip)}</title>
      <rect width={width} height={height} rx={isDot ? 3 : 5} />
      {!isDot && <KindIcon kind={chip.kind} x={6} y={5.5} size={13} />}
      {!isDot && (
        <text x={CHIP_INDENT} y={16}>
          {shorten(chip.name)}
        </text>
      )}
      {!isDot && chip.note && (
        <text class="map-detail" x={width - 8} y={16} text-anchor="end">
          {shorten(chip.note)}
        </text>
      )}
      {!isDot &&
        chip.declared?.map((text, index) => (
          <text class="map-detail" x={CHIP_INDENT} y={16 + (index + 1) * SMALL_HEIGHT}>
            {shorten(text)}
          </text>
        ))}
      <StateSymbol item={chip} x={isDot ? width / 2 : 12.5} y={isDot ? height / 2 : 12} />
    </g>
  );
}
