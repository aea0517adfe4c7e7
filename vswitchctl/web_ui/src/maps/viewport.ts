/** Pans and zooms a map with the mouse, by touch and with the keyboard. */

import { select } from "d3-selection";
import { type D3ZoomEvent, zoom, zoomIdentity } from "d3-zoom";
import { isPhone } from "../state/screen";
import type { Point, Size } from "./sizes";

const MARGIN = 20;
const MAX_FIT_SCALE = 1.75;
const PAN_STEP = 80;
export const ZOOM_STEP = 1.4;

/** Labels are hard to read below this scale. */
const MIN_READABLE_SCALE = 0.6;

/** On a phone, a map starts at this scale or above, even if the user must then pan it. */
const MIN_PHONE_SCALE = 0.75;

const DIRECTIONS: Record<string, Point> = {
  ArrowLeft: { x: -1, y: 0 },
  ArrowRight: { x: 1, y: 0 },
  ArrowUp: { x: 0, y: -1 },
  ArrowDown: { x: 0, y: 1 },
};

export function centerOf(element: Element): Point {
  const { x, y, width, height } = (element.querySelector(":scope > rect") ?? element).getBoundingClientRect();
  return { x: x + width / 2, y: y + height / 2 };
}

export class Viewport {
  /** The map follows the size of the window and of the drawing until the user pans or zooms. */
  isFitted = true;
  private scale = 0;
  private content: Size = { width: 1, height: 1 };
  private readonly svg: SVGSVGElement;
  private readonly behavior = zoom<SVGSVGElement, unknown>().scaleExtent([0.03, 5]).clickDistance(4);

  constructor(svg: SVGSVGElement, layer: SVGGElement) {
    this.svg = svg;
    this.behavior.extent((): [[number, number], [number, number]] => [
      [0, 0],
      [svg.clientWidth, svg.clientHeight],
    ]);
    this.behavior.on("zoom", (event: D3ZoomEvent<SVGSVGElement, unknown>) => {
      this.isFitted = false;
      // During a pan, the browser may move a cached image of the map. A zoom needs a new, sharp image.
      layer.style.willChange = event.transform.k === this.scale ? "transform" : "";
      this.scale = event.transform.k;
      layer.setAttribute("transform", event.transform.toString());
    });
    select(svg).call(this.behavior).on("dblclick.zoom", null);
  }

  setContent(content: Size): void {
    this.content = content;
    if (this.isFitted) this.reset();
  }

  /** Show as much of the map as is readable. */
  reset(): void {
    this.fit(isPhone.peek() ? MIN_PHONE_SCALE : undefined);
  }

  fit(minScale = 0.01): void {
    const { clientWidth, clientHeight } = this.svg;
    const { width, height } = this.content;
    const scale = Math.max(
      minScale,
      Math.min(MAX_FIT_SCALE, (clientWidth - 2 * MARGIN) / width, (clientHeight - 2 * MARGIN) / height),
    );
    const centered = zoomIdentity.translate(
      (clientWidth - scale * width) / 2,
      Math.max(MARGIN, (clientHeight - scale * height) / 2),
    );
    this.scale = 0; // Fitting is not a pan, even if the scale stays the same.
    this.behavior.transform(select(this.svg), centered.scale(scale));
    this.isFitted = true;
  }

  zoomBy(factor: number): void {
    this.behavior.scaleBy(select(this.svg), factor);
  }

  /** Pan the map so that the center of an element is at a point of the window. */
  moveTo(element: Element, target: Point): void {
    const { x, y } = centerOf(element);
    this.panBy(target.x - x, target.y - y);
  }

  /** Pan and zoom the map, if necessary, so that an element is visible and readable. */
  reveal(element: Element): void {
    const { scale } = this;
    const { x, y } = centerOf(element);
    const { left, right, top, bottom } = this.svg.getBoundingClientRect();
    if (scale < MIN_READABLE_SCALE) this.zoomBy(1 / scale);
    else if (x > left && x < right && y > top && y < bottom) return;
    this.moveTo(element, centerOf(this.svg));
  }

  /** Handle a key that moves the map or the focus. Return false for any other key. */
  handleKey({ key, shiftKey, target }: KeyboardEvent): boolean {
    const direction = DIRECTIONS[key];
    if (direction && shiftKey) this.panBy(-direction.x * PAN_STEP, -direction.y * PAN_STEP);
    else if (direction) this.moveFocus(target as Element, direction);
    else if (key === "+" || key === "=") this.zoomBy(ZOOM_STEP);
    else if (key === "-") this.zoomBy(1 / ZOOM_STEP);
    else if (key === "0") this.fit();
    else return false;
    return true;
  }

  private panBy(x: number, y: number): void {
    const { scale } = this;
    this.behavior.translateBy(select(this.svg), x / scale, y / scale);
  }

  /** Focus the nearest object in a direction. The first key press focuses the first card. */
  private moveFocus(current: Element, direction: Point): void {
    const cornerOf = (element: Element) => element.querySelector("rect")!.getBoundingClientRect();
    let next = current === this.svg ? this.svg.querySelector<SVGElement>(".map-card") : null;
    let shortest = Infinity;
    for (const element of current === this.svg ? [] : this.svg.querySelectorAll<SVGElement>("[data-id]")) {
      const from = cornerOf(current);
      const to = cornerOf(element);
      const x = to.x - from.x;
      const y = to.y - from.y;
      const ahead = x * direction.x + y * direction.y;
      const distance = ahead + 2 * Math.abs(x * direction.y + y * direction.x);
      if (ahead > 1 && distance < shortest) {
        next = element;
        shortest = distance;
      }
    }
    if (!next) return;
    next.focus({ preventScroll: true });
    this.reveal(next);
  }
}
