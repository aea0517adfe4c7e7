/** The colours of tenants. No tenant is red, because red marks faults. */

import { computed } from "@preact/signals";
import { compareNames } from "../format";
import { networkMap, networks } from "./inventory";

/** The OKLCH hues of the first tenants. Further tenants get hues from the same range. */
const HUES = [255, 315, 175, 95, 220, 135, 285];
const MIN_HUE = 90;
const MAX_HUE = 325;
const GOLDEN_RATIO = 0.618034;

export const tenantNames = computed(() => {
  // Tenants with nodes come first, so that their colours do not change when the networks have been loaded.
  const names = [networkMap.data.value?.nodes ?? [], networks.data.value ?? []].flatMap((objects) =>
    [...new Set(objects.map((object) => object.tenant))].sort(compareNames),
  );
  return [...new Set(names)].filter(Boolean);
});

export function tenantColor(name: string): string {
  const index = tenantNames.value.indexOf(name);
  if (index < 0) return "var(--soft)";
  const hue = HUES[index] ?? MIN_HUE + ((index * GOLDEN_RATIO) % 1) * (MAX_HUE - MIN_HUE);
  const lightness = [0.64, 0.78, 0.5][Math.floor(index / HUES.length) % 3];
  return `oklch(${lightness} 0.15 ${hue.toFixed(1)})`;
}
