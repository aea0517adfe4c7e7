/** Badges and notices. They always have text, so that colour is never the only sign of a state. */

import type { ComponentChildren } from "preact";
import { tenantColor } from "../state/tenants";

export type Tone = "ok" | "warn" | "bad" | "info" | "neutral";

/** The normal states are plain text, so that only the states that need attention have a colour. */
const CALM_STATES = ["ok", "no fault", "in-sync", "running", "active", "finished", "up"];

const STATES: [Tone, string[]][] = [
  ["ok", ["done", "holds", "allow", "delivered"]],
  [
    "warn",
    [
      "degraded",
      "unknown",
      "warning",
      "pending",
      "stale",
      "bypasses",
      "unproven",
      "rolled-back",
      "at-risk",
      "waiting",
    ],
  ],
  ["bad", ["down", "failed", "error", "false", "crashed", "deny", "reject"]],
  ["info", ["applying", "under-way", "starting", "copying", "post-copy"]],
];

export function Badge({
  tone = "neutral",
  title,
  children,
}: {
  tone?: Tone;
  title?: string;
  children: ComponentChildren;
}) {
  return (
    <span class={`badge ${tone}`} title={title}>
      {children}
    </span>
  );
}

/** An object without a health check of its own is as well as one whose checks pass. */
export const stateText = (state: string) => (state === "no fault" ? "ok" : state.replaceAll("-", " "));

/** Show a status, a health or another state that the API reports. */
export function StateBadge({ state, title }: { state: string; title?: string }) {
  if (CALM_STATES.includes(state)) {
    return (
      <span class="badge calm" title={title}>
        {stateText(state)}
      </span>
    );
  }
  const tone = STATES.find(([, states]) => states.includes(state))?.[0];
  return state ? (
    <Badge tone={tone} title={title}>
      {stateText(state)}
    </Badge>
  ) : null;
}

export function TenantBadge({ name }: { name: string }) {
  if (!name) return null;
  return (
    <span class="tenant-badge">
      <span style={{ background: tenantColor(name) }} />
      {name}
    </span>
  );
}

export function Notice({ tone = "info", children }: { tone?: Tone; children: ComponentChildren }) {
  return (
    <div class={`notice ${tone}`} role={tone === "bad" ? "alert" : "status"}>
      {children}
    </div>
  );
}

/** The further warnings of one kind, which are folded away. */
export function SimilarWarnings({ texts }: { texts: string[] }) {
  if (!texts.length) return null;
  return (
    <details>
      <summary>{texts.length} more of this kind</summary>
      {texts.map((text) => (
        <p class="soft">{text}</p>
      ))}
    </details>
  );
}
