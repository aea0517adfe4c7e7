/**
 * Places the bridges of a ring or a mesh so that their distances follow the number of hops, with WebCola.
 *
 * WebCola seeds its random numbers, so a topology always gets the same picture.
 */

import { Layout, type Link } from "webcola";
import type { Line } from "./scene";
import type { PlacedCard, Point, Size, SizedCard } from "./sizes";

/** The free space around each card, in which lines can pass it. */
const CARD_MARGIN = 14;
const LINE_LENGTH = 20;
const LABELLED_LINE_LENGTH = 70;
const FREE_ITERATIONS = 60;
const SEPARATING_ITERATIONS = 20;

/** An iteration takes quadratic time, so a mesh with more cards than this gets fewer iterations. */
const MAX_REFINED_CARDS = 200;

/** Windows and cards are wider than high, so the picture is stretched by this factor. */
const STRETCH = 1.35;

/** The centers of the cards of recent meshes, because each new fault lays out the map again. */
const recentCenters = new Map<string, Point[]>();
const MAX_RECENT_MESHES = 50;

export function placeAsMesh(boxes: SizedCard[], lines: Line[]): PlacedCard[] {
  const indexes = new Map(boxes.map(({ card }, index) => [card.id, index]));
  const links = lines.map(({ from, to }) => ({ source: indexes.get(from)!, target: indexes.get(to)! }));
  const sizes = boxes.map(({ width, height }) => ({
    width: (width + 2 * CARD_MARGIN) / STRETCH,
    height: height + 2 * CARD_MARGIN,
  }));
  const gap = lines.some(({ declared }) => declared) ? LABELLED_LINE_LENGTH : LINE_LENGTH;
  const key = JSON.stringify([sizes, links, gap]);
  const centers = recentCenters.get(key) ?? findCenters(sizes, links, gap);
  if (recentCenters.size >= MAX_RECENT_MESHES) recentCenters.clear();
  recentCenters.set(key, centers);
  return boxes.map((box, index) => ({
    ...box,
    x: STRETCH * centers[index].x - box.width / 2,
    y: centers[index].y - box.height / 2,
  }));
}

function findCenters(sizes: Size[], links: Link<number>[], gap: number): Point[] {
  const meanSize = sizes.reduce((sum, size) => sum + Math.max(size.width, size.height), 0) / sizes.length;
  // Cards with many links need more room around them.
  const crowding = Math.sqrt(Math.max(1, links.length / sizes.length));
  const prepare = (nodes: Point[]) =>
    new Layout()
      .nodes(nodes)
      .links(structuredClone(links)) // WebCola replaces the indexes with its nodes.
      .linkDistance(crowding * (meanSize + gap))
      .handleDisconnected(false)
      .convergenceThreshold(1e-5);

  // The cards are in the order of a depth-first search, so a ring starts without a twist.
  const radius = (sizes.length * meanSize) / (2 * Math.PI);
  const points = sizes.map((_, index) => {
    const angle = (2 * Math.PI * index) / sizes.length;
    return { x: radius * Math.cos(angle), y: radius * Math.sin(angle) };
  });
  const effort = Math.min(1, (MAX_REFINED_CARDS / sizes.length) ** 2);
  prepare(points).start(Math.ceil(effort * FREE_ITERATIONS), 0, 0, 0, false);
  const nodes = laidFlat(points).map((point, index) => ({ ...point, ...sizes[index] }));
  prepare(nodes)
    .avoidOverlaps(true)
    .start(0, 0, Math.ceil(effort * SEPARATING_ITERATIONS), 0, false);
  return nodes;
}

/** Rotate points so that their principal axis, along which they spread most, is horizontal. */
function laidFlat(points: Point[]): Point[] {
  const mean = (value: (point: Point) => number) =>
    points.reduce((sum, point) => sum + value(point), 0) / points.length;
  const center = { x: mean(({ x }) => x), y: mean(({ y }) => y) };
  const covariance = mean(({ x, y }) => (x - center.x) * (y - center.y));
  const excess = mean(({ x, y }) => (x - center.x) ** 2 - (y - center.y) ** 2);
  const angle = Math.atan2(2 * covariance, excess) / 2;
  const cos = Math.cos(angle);
  const sin = Math.sin(angle);
  return points.map(({ x, y }) => ({ x: x * cos + y * sin, y: y * cos - x * sin }));
}
