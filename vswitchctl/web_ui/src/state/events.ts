/** Follows the events of all hosts. The daemon streams its own events, and the other hosts are polled. */

import { signal } from "@preact/signals";
import { api, body, messageOf, type Schemas } from "../api/client";
import { lines, sleep } from "../api/streams";
import { networkMap } from "./inventory";
import { refresh } from "./resource";

export type HostEvent = Schemas["HostEventView"];

const MAX_EVENTS = 5000;
const MAX_EVENTS_PER_HOST = 100;
const POLL_INTERVAL_MS = 5000;
const BATCH_INTERVAL_MS = 400;
const MIN_RETRY_INTERVAL_MS = 1000;
const MAX_RETRY_INTERVAL_MS = 15_000;

/** The daemon sends a line every 15 seconds, so a longer silence means that the connection is lost. */
const SILENCE_TIMEOUT_MS = 45_000;

/** Successive polls overlap, because a host can record an event while it replies. */
const OVERLAP_SECONDS = 5;

/** These kinds of events are frequent, and change no object. */
const ROUTINE_KINDS = /^(access\.|acl\.|operation\.(begun|step)|bpdu\.|mac\.|nat\.)/;

/** The recent events, with the latest event first. */
export const events = signal<HostEvent[] | undefined>(undefined);
export const streamError = signal("");
export const pollError = signal("");

/** Return the identity of an event. The host is omitted, because the stream does not name it. */
export function eventKey({ number, time, kind }: HostEvent): string {
  return `${time} ${number} ${kind}`;
}

function record(received: HostEvent[], areNews: boolean): void {
  const byKey = new Map(events.peek()?.map((event) => [eventKey(event), event]));
  const newEvents = received.filter((event) => !byKey.has(eventKey(event)));
  if (!received.length && events.peek()) return;
  for (const event of received) byKey.set(eventKey(event), event);
  events.value = [...byKey.values()]
    .sort((a, b) => Date.parse(b.time) - Date.parse(a.time) || b.number - a.number)
    .slice(0, MAX_EVENTS);
  if (areNews && newEvents.some((event) => !ROUTINE_KINDS.test(event.kind))) refresh();
}

export async function pollEvents(): Promise<never> {
  let lastPoll = 0;
  for (;;) {
    const start = performance.now();
    if (!document.hidden) {
      const seconds = lastPoll ? Math.ceil((start - lastPoll) / 1000) + OVERLAP_SECONDS : undefined;
      const params = { query: { latest: MAX_EVENTS_PER_HOST, seconds } };
      try {
        const signal = AbortSignal.timeout(SILENCE_TIMEOUT_MS);
        record(await body(api.GET("/events:latest", { params, signal })), lastPoll > 0);
        lastPoll = start;
        pollError.value = "";
      } catch (error) {
        pollError.value = messageOf(error);
      }
    }
    // Poll less often if the hosts are slow to reply.
    await sleep(Math.max(POLL_INTERVAL_MS, Math.min(5 * (performance.now() - start), SILENCE_TIMEOUT_MS)));
  }
}

export async function followEvents(): Promise<never> {
  const pendingEvents: HostEvent[] = [];
  let lastId: string | undefined;
  let pause = MIN_RETRY_INTERVAL_MS;
  for (;;) {
    const controller = new AbortController();
    const abort = () => controller.abort(new Error("the daemon has stopped responding"));
    let timer = setTimeout(abort, SILENCE_TIMEOUT_MS);
    try {
      const headers = { Accept: "text/event-stream", "Last-Event-ID": lastId };
      for await (const line of lines(
        api.GET("/events", { headers, parseAs: "stream", signal: controller.signal }),
      )) {
        clearTimeout(timer);
        timer = setTimeout(abort, SILENCE_TIMEOUT_MS);
        if (streamError.peek()) refresh();
        streamError.value = "";
        pause = MIN_RETRY_INTERVAL_MS;
        if (line.startsWith("id:")) lastId = line.slice(3).trim();
        if (!line.startsWith("data:")) continue;
        if (!pendingEvents.length) setTimeout(() => record(pendingEvents.splice(0), true), BATCH_INTERVAL_MS);
        pendingEvents.push({ ...JSON.parse(line.slice(5)), host: networkMap.data.peek()?.host ?? "" });
      }
      streamError.value = "the daemon closed the connection";
    } catch (error) {
      streamError.value = messageOf(error);
    }
    clearTimeout(timer);
    await sleep(pause);
    pause = Math.min(pause * 2, MAX_RETRY_INTERVAL_MS);
  }
}
