/** Merges the reports of all hosts into one row for each source, destination and port. */

import type { Schemas } from "../api/client";

/** A verdict stays in the list for this long after its last report. */
const RETENTION_MS = 300_000;

/** If there are more rows than this, the rows that are no longer reported are removed early. */
const MAX_ROWS = 5000;

export type Observation = Schemas["ObservedTraffic"] & { host: string; time: number };

export type TrafficRow = Observation & { key: string; isCurrent: boolean };

export function isDenied({ verdict }: Observation): boolean {
  return verdict !== "allowed" && verdict !== "audited";
}

/**
 * Return the observation that describes the fate of the traffic.
 *
 * The source's ACLs can allow a connection that the destination's ACLs block. The source tracks such a
 * connection for longer than the drop is reported, so a verdict at the source cannot replace an earlier drop.
 */
function deciding(observations: Observation[]): Observation {
  const passesSource = (seen: Observation) => seen.verdict === "allowed" && seen.direction !== "in";
  function weight(seen: Observation): number {
    if (isDenied(seen)) return 3;
    if (seen.verdict === "audited") return 2;
    return seen.rule > 0 ? 1 : 0;
  }
  return observations.sort(
    (a, b) => Number(passesSource(a)) - Number(passesSource(b)) || b.time - a.time || weight(b) - weight(a),
  )[0];
}

function isPartial({ source_address, to_address, protocol, port, varying }: Observation): boolean {
  if (varying?.length) return true;
  return !source_address || !to_address || (port === null && !protocol.startsWith("icmp"));
}

export class TrafficHistory {
  /** The latest observation at each ACL, by the key of the row. */
  readonly #rows = new Map<string, Map<string, Observation>>();

  /** Add the reports of the hosts. Return all rows, with the row that appeared last at the top. */
  update(reports: Schemas["HostTraffic"][], time: number): TrafficRow[] {
    const observations = reports.flatMap(({ host, traffic }) =>
      traffic.map((seen) => ({ ...seen, host, time })),
    );
    for (const seen of observations.sort((a, b) => Number(isDenied(a)) - Number(isDenied(b)))) {
      const key = [
        seen.topology,
        seen.source,
        seen.source_address,
        seen.to,
        seen.to_address,
        seen.protocol,
        seen.port,
        // If a header is unknown, different verdicts can belong to different packets.
        isPartial(seen) && [seen.acl, seen.rule, seen.reason],
      ].join();
      this.#rows.set(key, (this.#rows.get(key) ?? new Map()).set(seen.direction, seen));
    }
    const rows: TrafficRow[] = [];
    for (const [key, byDirection] of this.#rows) {
      const oldest = this.#rows.size > MAX_ROWS ? time : time - RETENTION_MS;
      for (const [direction, seen] of byDirection) if (seen.time < oldest) byDirection.delete(direction);
      const seen = byDirection.size && deciding([...byDirection.values()]);
      if (seen) rows.push({ ...seen, key, isCurrent: seen.time === time });
      else this.#rows.delete(key);
    }
    return rows.reverse();
  }
}
