/** Sends the packet of a trace from the port of its source, and shows what the guests did with it. */

import { Send } from "lucide-preact";
import { useState } from "preact/hooks";
import { messageOf } from "../api/client";
import { withLabels } from "../objects/nodes";
import { isOperator, isTenant } from "../state/session";
import { type PathQuery, type Trace, tracePath } from "./endpoints";

/** A packet is sent only on a click, never when the trace is repeated or its address is opened. */
export function Probe({ query, trace }: { query: PathQuery; trace: Trace }) {
  const [state, setState] = useState<{ isSending?: boolean; sent?: Trace; error?: string }>({});
  const mayArrive = trace.delivered || trace.uncertain || trace.forth.verdict === "unknown";
  const isSendable = mayArrive && trace.source.includes(":") && ["tcp", "icmp"].includes(query.protocol);
  if (!isOperator.value || isTenant.value || !isSendable) return null;

  async function send() {
    setState({ isSending: true });
    try {
      setState({ sent: await tracePath(query, undefined, "/probes") });
    } catch (error) {
      setState({ error: messageOf(error) });
    }
  }

  const probe = state.sent?.probe;
  return (
    <section class="path-probe" aria-label="Real packet" aria-live="polite" aria-busy={state.isSending}>
      <button type="button" disabled={state.isSending} onClick={send}>
        <Send /> {state.isSending ? "Waiting for an answer" : "Send a real packet"}
      </button>
      {state.error && <p class="verdict bad fault">{state.error}</p>}
      {probe?.observations?.map((text) => (
        <p class="path-hint soft">{withLabels(trace.topology, text)}</p>
      ))}
      {probe && (
        <p class={`verdict ${probe.outcome === "answered" ? "" : "bad"}`}>
          {withLabels(trace.topology, probe.sentence)}
        </p>
      )}
    </section>
  );
}
