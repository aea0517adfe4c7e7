/** Sends the packet of a trace from the port of its source, and shows what the guests did with it. */

import { Send } from "lucide-preact";
import { useState } from "preact/hooks";
import { messageOf } from "../api/client";
import { formatTime } from "../format";
import { withLabels } from "../objects/nodes";
import { isOperator, isTenant } from "../state/session";
import { describePacket, type PathQuery, type Trace, tracePath } from "./endpoints";

export function ResultTitle({ verb, query, time }: { verb: string; query: PathQuery; time: Date }) {
  return (
    <p class="path-hint soft">
      {verb} {describePacket(query)} at {formatTime(time.toISOString())}:
    </p>
  );
}

interface Result {
  query: PathQuery;
  time: Date;
  sent?: Trace;
  error?: string;
}

/**
 * `query` is what the form shows, and `trace` its trace if it has one. A packet is sent only on a click, never
 * when the trace is repeated or its address is opened.
 */
export function Probe({ query, trace }: { query: PathQuery; trace?: Trace }) {
  const [result, setResult] = useState<Result>();
  const mayArrive = !trace || trace.delivered || trace.uncertain || trace.forth.verdict === "unknown";
  const hasPort = !trace || trace.source.includes(":");
  if (!isOperator.value || isTenant.value || !mayArrive || !hasPort) return null;
  if (!["tcp", "icmp"].includes(query.protocol))
    return (
      <p class="path-hint soft">
        Only TCP and ICMP can be sent as a real packet, because they get an answer.
      </p>
    );

  async function send() {
    const started = { query, time: new Date() };
    setResult(started);
    try {
      setResult({ ...started, sent: await tracePath(query, undefined, "/probes") });
    } catch (error) {
      setResult({ ...started, error: messageOf(error) });
    }
  }

  const { sent, error } = result ?? {};
  const isSending = Boolean(result && !sent && !error);
  return (
    <section class="path-probe" aria-label="Real packet" aria-live="polite" aria-busy={isSending}>
      <button type="button" disabled={isSending} onClick={send}>
        <Send /> {isSending ? "Waiting for an answer" : "Send a real packet"}
      </button>
      {result && !isSending && <ResultTitle verb={sent?.probe ? "Sent" : "Did not send"} {...result} />}
      {error && <p class="verdict bad fault">{error}</p>}
      {sent?.probe?.observations?.map((text) => (
        <p class="path-hint soft">{withLabels(sent.topology, text)}</p>
      ))}
      {sent && (
        <p class={`verdict ${sent.probe?.outcome === "answered" ? "" : "bad"}`}>
          {withLabels(sent.topology, (sent.probe ?? sent).sentence)}
        </p>
      )}
    </section>
  );
}
