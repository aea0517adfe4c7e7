/** The traffic of each link, from the counters of the ports at its ends. */

import { computed } from "@preact/signals";
import { portRates } from "../state/inventory";

/** The rates of the ports by the id of their link, which is "TOPOLOGY/links/NAME". */
const portsByLink = computed(() =>
  Map.groupBy(portRates.data.value ?? [], ({ topology, entity }) => `${topology}/${entity}`),
);

/** The bytes per second that a link carries away from a node and towards it. */
export interface LinkRates {
  sent: number;
  received: number;
}

/** Return the rates of a link as the node `name` sees them, or undefined if no host reports them. */
export function ratesOfLink(id: string, name: string): LinkRates | undefined {
  const ports = portsByLink.value.get(id);
  if (!ports) return undefined;
  const sides = Map.groupBy(ports, (port) => port.name.startsWith(`${name}:`));
  function total(isNear: boolean, counter: "rx_bytes_per_second" | "tx_bytes_per_second") {
    return sides.get(isNear)?.reduce((sum, port) => sum + port[counter], 0);
  }
  // The receiving end counts what has arrived, without the packets that a slow link has dropped.
  return {
    sent: total(false, "rx_bytes_per_second") ?? total(true, "tx_bytes_per_second") ?? 0,
    received: total(true, "rx_bytes_per_second") ?? total(false, "tx_bytes_per_second") ?? 0,
  };
}
