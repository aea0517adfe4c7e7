/** Reads one page of flows again and again, and calculates their rates from consecutive replies. */

import { useRef } from "preact/hooks";
import { api, type Schemas, unreachableHosts } from "../api/client";
import { COUNTER_INTERVAL_MS } from "./inventory";
import { type Query, useQuery } from "./resource";

export type Flow = Schemas["FlowView"];

export const PAGE_SIZE = 200;

/** A switch dumps all its flows for each request, so the pause is at least this many times the last request. */
const PAUSE_FACTOR = 4;

export interface FlowPage {
  /** The parameters for which the page was read. */
  request: string;
  flows: Flow[];
  /** The cursor of the next page, or "". Only the order by table has pages. */
  next: string;
  missingHosts: string[];
}

export function flowKey({ host, bridge, table_id, priority, match }: Flow): string {
  return [host, bridge, table_id, priority, match].join(" ");
}

function pauseAfter(duration: number): number {
  return Math.max(COUNTER_INTERVAL_MS, PAUSE_FACTOR * duration);
}

/** The parameter `window` would give rates too, but at the cost of a second dump. */
function withRates(flow: Flow, earlier: Flow | undefined): Flow {
  if (!earlier || flow.age < earlier.age || flow.packets < earlier.packets) return flow;
  // The daemon may answer two requests from one dump.
  if (flow.age === earlier.age) {
    const { packets_per_second, bytes_per_second } = earlier;
    return { ...flow, packets_per_second, bytes_per_second };
  }
  const seconds = flow.age - earlier.age;
  return {
    ...flow,
    packets_per_second: flow.packets_per_second ?? (flow.packets - earlier.packets) / seconds,
    bytes_per_second: flow.bytes_per_second ?? (flow.bytes - earlier.bytes) / seconds,
  };
}

async function readPage(request: string, earlier: Flow[], signal: AbortSignal): Promise<FlowPage> {
  const { data = [], response } = await api.GET("/flows", { querySerializer: () => request, signal });
  const earlierByKey = new Map(earlier.map((flow) => [flowKey(flow), flow]));
  const nextQuery = /\?(.*)>; rel="next"/.exec(response.headers.get("Link") ?? "")?.[1];
  return {
    request,
    flows: data.map((flow) => withRates(flow, earlierByKey.get(flowKey(flow)))),
    next: new URLSearchParams(nextQuery).get("cursor") ?? "",
    missingHosts: unreachableHosts(response).map(({ host }) => host),
  };
}

/** The daemon checks the filters, so that a misspelt one is refused instead of being ignored. */
export function useFlows(filters: URLSearchParams): Query<FlowPage> {
  const parameters = new URLSearchParams(filters);
  parameters.set("limit", String(PAGE_SIZE));
  parameters.delete("fields");
  parameters.delete("format");
  const request = parameters.toString();
  const earlier = useRef<Flow[]>([]);
  async function load(signal: AbortSignal) {
    const page = await readPage(request, earlier.current, signal);
    earlier.current = page.flows;
    return page;
  }
  const query = useQuery(load, [request], pauseAfter);
  return query.data?.request === request ? query : { ...query, data: undefined };
}
