/** Shows a scene in the available space, with buttons that zoom the map. */

import { Maximize, Minus, Plus } from "lucide-preact";
import type { ComponentChildren } from "preact";
import { useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { isPhone } from "../state/screen";
import { prepareLayout } from "./layout";
import { BusyChips, BusyLines, LinkLabels } from "./link_values";
import type { Scene } from "./scene";
import { type Marks, Shapes } from "./shapes";
import { fontRevision, type Point, type Size } from "./sizes";
import { centerOf, Viewport, ZOOM_STEP } from "./viewport";
import "./maps.css";

interface Props {
  label: string;
  scene: Scene;
  marks: Marks;
  /** The id of an item that is brought into view. */
  selected?: string;
  /** The map is fitted to the window again whenever this value changes. */
  fitKey?: string;
  /** Whether the links show their traffic, for which the map polls the rates of the ports. */
  showsLoad?: boolean;
  onSelect: (id: string) => void;
  onToggle?: (id: string) => void;
  children?: ComponentChildren;
}

function itemId(event: Event): string {
  return (event.target as Element).closest("[data-id]")?.getAttribute("data-id") ?? "";
}

export function Canvas(props: Props) {
  const { label, scene, marks, selected, fitKey, showsLoad, onSelect, onToggle, children } = props;
  const svg = useRef<SVGSVGElement>(null);
  const layer = useRef<SVGGElement>(null);
  const viewport = useRef<Viewport>(undefined);
  const clicked = useRef("");
  const anchor = useRef<{ id: string; center: Point }>(undefined);
  const [size, setSize] = useState<Size>();
  const [selectedSide, setSelectedSide] = useState("left");
  const arrange = useMemo(() => prepareLayout(scene), [scene, fontRevision.value, isPhone.value]);
  const drawing = useMemo(() => size && arrange(size), [arrange, size?.width, size?.height]);
  const shapes = useMemo(
    () =>
      drawing && (
        <>
          <Shapes drawing={drawing} marks={marks}>
            {showsLoad && <BusyLines drawing={drawing} />}
          </Shapes>
          {showsLoad && <BusyChips drawing={drawing} />}
          <LinkLabels drawing={drawing} showsLoad={showsLoad} />
        </>
      ),
    [drawing, marks, showsLoad],
  );
  const find = (id = "") => svg.current?.querySelector(`[data-id="${CSS.escape(id)}"]`);

  useLayoutEffect(() => {
    const element = svg.current!;
    viewport.current = new Viewport(element, layer.current!);
    const measure = () => setSize({ width: element.clientWidth, height: element.clientHeight });
    const observer = new ResizeObserver(measure);
    observer.observe(element.parentElement!);
    measure();
    return () => observer.disconnect();
  }, []);
  useLayoutEffect(() => {
    // An object that the user has folded or unfolded stays in its place, and the other objects make room.
    const anchored = find(anchor.current?.id);
    if (anchored) viewport.current?.moveTo(anchored, anchor.current!.center);
    anchor.current = undefined;
    if (drawing) viewport.current?.setContent(drawing);
  }, [drawing]);
  useLayoutEffect(() => viewport.current?.reset(), [fitKey]);
  useLayoutEffect(() => {
    const element = find(selected);
    if (!element) return;
    if (selected !== clicked.current) viewport.current?.reveal(element);
    // The summary of the selected object opens on the other side, so that it does not cover the object.
    setSelectedSide(centerOf(element).x > centerOf(svg.current!).x + 1 ? "right" : "left");
  }, [selected, Boolean(drawing)]);

  function toggle(event: Event) {
    const id = itemId(event);
    const element = find(id);
    if (!element || !onToggle) return;
    anchor.current = { id, center: centerOf(element) };
    onToggle(id);
  }

  function handleKey(event: KeyboardEvent) {
    if (event.ctrlKey || event.metaKey || event.altKey) return;
    if (event.key === "Enter" || event.key === " ") onSelect(itemId(event));
    else if (event.key === "Escape") onSelect("");
    else if (!viewport.current?.handleKey(event)) return;
    event.preventDefault();
  }

  return (
    <div class="map-canvas" data-selected-side={selectedSide}>
      <svg
        ref={svg}
        id="map"
        role="application"
        aria-label={label}
        aria-describedby="map-keys"
        tabindex={0}
        onClick={(event) => {
          clicked.current = itemId(event);
          onSelect(clicked.current);
        }}
        onDblClick={toggle}
        onKeyDown={handleKey}
      >
        <g ref={layer}>{shapes}</g>
      </svg>
      <p id="map-keys">
        Arrow keys move between objects, and Enter selects. Shift with an arrow key pans. The keys +, - and 0
        zoom.
      </p>
      {children}
      <div class="map-zoom">
        <button aria-label="Zoom in" onClick={() => viewport.current?.zoomBy(ZOOM_STEP)}>
          <Plus size={15} />
        </button>
        <button aria-label="Zoom out" onClick={() => viewport.current?.zoomBy(1 / ZOOM_STEP)}>
          <Minus size={15} />
        </button>
        <button aria-label="Fit to the window" onClick={() => viewport.current?.fit()}>
          <Maximize size={15} />
        </button>
      </div>
    </div>
  );
}
