/** The colors and the style sheet of the map. */

/** The map uses the font of the web UI, which the browser has already found when the map is drawn. */
const FONT = "system-ui, sans-serif";

/**
 * A cache of the theme's colors by name. Computing a color for each dot would be slow.
 * @type {Map<string, string>}
 */
export const colors = new Map();

/**
 * A color of the page's theme.
 * @param {string} name
 */
export function themed(name) {
  const found = colors.get(name) ?? getComputedStyle(document.documentElement).getPropertyValue(`--${name === "tenant-0" ? "node" : name}`).trim();
  colors.set(name, found);
  return found;
}

/** The map's style, in the colors of the page's theme. */
export function style() {
  const color = themed;
  const tenants = [1, 2, 3, 4, 5, 6].map((number) => ({
    selector: `.tenant-${number}`,
    style: { "background-color": color(`tenant-${number}`) },
  }));
  const statuses = ["failed", "stale", "down"].map((status) => [status, color("bad")]);
  const warnings = ["pending", "bypasses", "applying", "degraded", "unknown"].map((status) => [status, color("warn")]);
  return /** @type {import("cytoscape").StylesheetJson} */ ([
    {
      selector: "node",
      style: {
        label: "data(label)", shape: "data(shape)", width: 34, height: 26, "font-size": 12, color: color("text"),
        "background-color": color("node"), "border-width": 1.5, "border-color": color("line"), "text-valign": "bottom",
        "text-margin-y": 4, "min-zoomed-font-size": 7, "font-family": FONT, "z-index-compare": "manual", "z-index": 2,
      },
    },
    { selector: ".bridge, .linux-bridge", style: { width: 60, height: 22, "background-color": color("bridge") } },
    { selector: ".lan, .overlay", style: { width: 90, height: 30, "background-color": color("bridge") } },
    ...tenants,
    {
      selector: ".host",
      style: {
        shape: "round-rectangle", "background-color": color("host"), "border-color": color("line"), "font-size": 15,
        "font-weight": "bold", "text-valign": "top", "text-margin-y": -4, width: "data(width)", height: "data(height)",
        "z-index-compare": "manual", "z-index": 0,
      },
    },
    {
      selector: ".folded",
      style: { "text-valign": "bottom", "text-margin-y": 4, "background-image": "data(image)", "background-fit": "contain", "z-index": 2 },
    },
    {
      selector: "edge",
      style: {
        "z-index-compare": "manual", "z-index": 1, events: "no",
        width: 1.5, "line-color": color("line"), "curve-style": "haystack", label: "data(label)", "font-size": 9,
        "font-family": FONT, color: color("text"), "text-background-color": color("back"), "text-background-opacity": 0.8, "min-zoomed-font-size": 7,
      },
    },
    ...[...statuses, ...warnings].flatMap(([status, line]) => [
      { selector: `node.${status}`, style: { "border-color": line, "border-width": 4 } },
      { selector: `edge.${status}`, style: { "line-color": line, "line-style": "dashed", width: 3 } },
    ]),
    { selector: ".dim", style: { opacity: 0.25 } },
    { selector: "node.path, node.selected", style: { "border-color": color("accent"), "border-width": 5 } },
    { selector: "edge.path", style: { "line-color": color("accent"), width: 5 } },
    { selector: "node.blocked", style: { "border-color": color("bad"), "border-width": 7 } },
    // A fault stays visible on a path and on a selected node.
    { selector: "node.down", style: { "border-color": color("bad") } },
    { selector: "edge.down", style: { "line-color": color("bad") } },
    { selector: ".down", style: { opacity: 1 } },
    {
      selector: "edge.pair",
      style: {
        "curve-style": "unbundled-bezier", "control-point-distances": "data(bend)", "control-point-step-size": "data(bend)", width: 3,
        "line-style": "dashed", "target-arrow-shape": "triangle", "font-size": 11, "text-rotation": "autorotate", "text-background-opacity": 1,
        "z-index": 3,
      },
    },
    { selector: ".gained", style: { "line-color": color("good"), "target-arrow-color": color("good"), color: color("good") } },
    { selector: ".lost", style: { "line-color": color("bad"), "target-arrow-color": color("bad"), color: color("bad") } },
  ]);
}
