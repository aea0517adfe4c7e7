/** The recent rates of all ports. The daemon stores no history, so the web UI keeps what any view has read. */

import { signal } from "@preact/signals";
import type { Schemas } from "../api/client";

export const HISTORY_MS = 300_000;

export interface RateSample {
  time: number;
  /** The bytes per second that the switch has received and sent, by "TOPOLOGY/ENTITY" of each link. */
  ports: Map<string, [rx: number, tx: number]>;
}

export const rateHistory = signal<RateSample[]>([]);

export function recordRates(views: Schemas["TopView"][]): void {
  const sample: RateSample = { time: Date.now(), ports: new Map() };
  for (const { topology, entity, rx_bytes_per_second, tx_bytes_per_second } of views) {
    const [rx, tx] = sample.ports.get(`${topology}/${entity}`) ?? [0, 0];
    sample.ports.set(`${topology}/${entity}`, [rx + rx_bytes_per_second, tx + tx_bytes_per_second]);
  }
  rateHistory.value = [...rateHistory.peek().filter(({ time }) => sample.time - time < HISTORY_MS), sample];
}
