/** The one-line summary of the site. It is green only if the health is known and nothing is wrong. */

import { computed } from "@preact/signals";
import type { Tone } from "../components";
import { count } from "../format";
import {
  healthError,
  healthState,
  isStatusPending,
  outOfSync,
  problems,
  statusError,
  warningKinds,
} from "./health";
import { hosts, networkMap } from "./inventory";
import { isTenant } from "./session";

/** The reason why the web UI cannot tell whether all is well, or "". */
export const doubt = computed(() => {
  if (healthState.value === "failed") return `The health of the network is unknown: ${healthError.value}`;
  const error = statusError.value || networkMap.error.value || hosts.error.value;
  return error && `The status of the network is unknown: ${error}`;
});

function describeTroubles(): string[] {
  const reasons = problems.value.map((problem) => problem.reason);
  // A tenant cannot read the status, which reports the objects that a host has failed to configure.
  const failed = outOfSync.value.filter(({ status }) => isTenant.value && status === "failed");
  return [
    doubt.value,
    reasons.length > 1 ? `${reasons.length} problems: ${reasons[0]}` : reasons[0],
    failed.length && `${count(failed.length, "object")} failed`,
  ].flatMap((text) => text || []);
}

export const summary = computed((): { tone: Tone; text: string } => {
  const troubles = describeTroubles();
  const warningCount = warningKinds.value.length;
  const texts = warningCount ? [...troubles, count(warningCount, "warning")] : troubles;
  if (texts.length) return { tone: troubles.length ? "bad" : "warn", text: texts.join(" · ") };
  if (isStatusPending.value || healthState.value === "pending")
    return { tone: "neutral", text: "Checking the health …" };
  const nodes = count(networkMap.data.value?.nodes.length ?? 0, "node");
  if (isTenant.value) return { tone: "ok", text: `No fault found in your ${nodes}` };
  return { tone: "ok", text: `All is well: ${nodes} on ${count(hosts.data.value?.length ?? 0, "host")}` };
});
