/**
 * Follows the health of the network. A change of the health causes no event, so this module polls.
 *
 * GET /health is cheap and is polled often. GET /status groups the faults by cause, but it also runs doctor
 * on every host.
 */

import { batch, computed, signal } from "@preact/signals";
import { absentHosts, api, body, messageOf, unreachableHosts, type Schemas } from "../api/client";
import { sleep } from "../api/streams";
import { hosts, networkMap, topologies } from "./inventory";
import { refresh } from "./resource";
import { isTenant } from "./session";

export type HealthCheck = Schemas["HealthView"];
export type Problem = Schemas["ProblemView"];

const HEALTH_INTERVAL_MS = 3000;
const STATUS_INTERVALS_MS = { changed: 5000, unhealthy: 20_000, healthy: 60_000 };

/** The health counts as unknown while a reply is this late. A silent host delays the reply by 30 seconds. */
const LATE_TIMEOUT_MS = 6000;
const REPLY_TIMEOUT_MS = 90_000;

/** The values of the health that are faults, with the worst value first. */
export const SEVERITIES = ["down", "degraded", "unknown"] as const;

/** Return the worst health among some checks, or "" if no check reports a fault. */
export function worstHealth(checks: readonly { health: string }[]): Problem["severity"] | "" {
  return SEVERITIES.find((health) => checks.some((check) => check.health === health)) ?? "";
}

export const healthState = signal<"pending" | "known" | "failed">("pending");
export const healthError = signal("");
export const faults = signal<HealthCheck[]>([]);
export const status = signal<Schemas["StatusView"] | undefined>(undefined);
export const statusError = signal("");
export const isStatusPending = signal(true);

/** The warnings that are not accepted, grouped by their code, with the most serious first. */
export const warningKinds = computed(() => [
  ...Map.groupBy(status.value?.warning_details ?? [], (warning) => warning.code).values(),
]);

export const outOfSync = computed(() => {
  const differs = (object: { status: string }) => object.status !== "in-sync";
  // A host that is off for maintenance leaves its objects stale. Any other stale host is listed itself.
  const hasAbsence = hosts.data.value?.some((host) => host.absent);
  const isUnexpected = (object: { status: string }) =>
    differs(object) && !(hasAbsence && object.status === "stale");
  return {
    hosts: hosts.data.value?.filter((host) => differs(host) && !host.absent) ?? [],
    nodes: networkMap.data.value?.nodes.filter(isUnexpected) ?? [],
    links: networkMap.data.value?.links.filter(isUnexpected) ?? [],
  };
});

/** A status is outdated after any change of the faults, even if a later change restores the former faults. */
const faultChanges = signal(0);
const signature = computed(() => {
  const states = Object.values(outOfSync.value)
    .flat()
    .map((object) => `${object.name} ${object.status}`);
  const unconfirmed = topologies.data.value?.filter((topology) => topology.confirm_by) ?? [];
  const generations = unconfirmed.map((topology) => `${topology.name} ${topology.generation}`);
  return `${healthState.value} ${faultChanges.value} ${states} ${generations}`;
});
const statusSignature = signal("");
export const isStatusCurrent = computed(() => statusSignature.value === signature.value);

/** Return the faults that no other fault explains. */
export function rootFaults(checks: HealthCheck[]): HealthCheck[] {
  const causes = new Set(checks.filter(({ health }) => health === "down").map(({ cause }) => cause));
  const unexplained = checks.filter((fault) => !fault.explained_by?.some((cause) => causes.has(cause)));
  return unexplained.length ? unexplained : checks; // Two faults can explain each other.
}

/** Return one problem for each cause, with the worst problem first. */
function groupByCause(checks: HealthCheck[]): Problem[] {
  const worstFirst = SEVERITIES.flatMap((severity) => checks.filter(({ health }) => health === severity));
  return [...Map.groupBy(worstFirst, (fault) => fault.cause).values()].map((group) => ({
    ...group[0],
    severity: worstHealth(group) || "unknown",
    endpoints: 0,
    hosts: [...new Set(group.map((fault) => fault.host))],
    consequences: [...new Set(group.map((fault) => fault.reason))].slice(1),
  }));
}

/** The problems of the site. They are derived from the faults while the status is older than the faults. */
export const problems = computed(() => {
  const reported = status.value?.problems ?? [];
  const coversFaults =
    !faults.value.length || reported.some(({ kind }) => kind !== "sync" && kind !== "doctor");
  if (isStatusCurrent.value && coversFaults) return reported;
  return [...groupByCause(rootFaults(faults.value)), ...reported.filter(({ kind }) => kind === "doctor")];
});

/** Return a fault for each host that the user can see and that did not report its health. */
function silentHostFaults(response: Response): HealthCheck[] {
  const isVisible = (name: string) =>
    hosts.data.peek()?.some((host) => host.name === name) ||
    networkMap.data.peek()?.nodes.some((node) => node.host === name);
  return unreachableHosts(response)
    .filter(({ host }) => isVisible(host))
    .map(({ host, reason }) => ({
      host,
      kind: "host",
      name: host,
      health: "down",
      cause: `host:${host}`,
      condition: "",
      topology: "",
      entity: "",
      source: null,
      blocks: [],
      explained_by: [],
      networks: [],
      ports: [],
      reason: reason ? `no report from host ${host}: ${reason}` : `host ${host} does not reply`,
      remedy: `Check that host ${host} and its daemon are running, and that the management network of the host works.`,
    }));
}

/** Remove the faults that follow from a planned absence, such as a dead tunnel to that host. */
function withoutAbsences(checks: HealthCheck[], response: Response): HealthCheck[] {
  const expected = new Set(absentHosts(response).map((host) => `host:${host}`));
  return checks.filter((check) => !check.explained_by?.some((cause) => expected.has(cause)));
}

function setFaults(newFaults: HealthCheck[]): void {
  const identify = (checks: HealthCheck[]) =>
    checks
      .map(({ host, cause, name, health }) => `${host} ${cause} ${name} ${health}`)
      .sort()
      .join();
  batch(() => {
    if (identify(newFaults) !== identify(faults.value)) {
      faultChanges.value++;
      if (healthState.value !== "pending") refresh();
    }
    if (JSON.stringify(newFaults) !== JSON.stringify(faults.value)) faults.value = newFaults;
    healthState.value = "known";
  });
}

/** Record that the health could not be read. The known faults stay, because they may still exist. */
function setFailed(reason: string): void {
  healthError.value = reason;
  healthState.value = "failed";
}

async function readFaults(): Promise<void> {
  const lateTimer = setTimeout(() => {
    setFailed("a host is slow to reply");
    void readStatusIfDue(); // GET /status has a shorter timeout, and names the silent host.
  }, LATE_TIMEOUT_MS);
  try {
    const signal = AbortSignal.timeout(REPLY_TIMEOUT_MS);
    const { data = [], response } = await api.GET("/health", { params: { query: { faults: true } }, signal });
    setFaults([...silentHostFaults(response), ...withoutAbsences(data, response)]);
  } catch (error) {
    setFailed(messageOf(error));
  }
  clearTimeout(lateTimer);
}

async function readStatus(): Promise<void> {
  const requestedSignature = signature.value;
  const options = { signal: AbortSignal.timeout(REPLY_TIMEOUT_MS) };
  status.value = await body(api.GET("/status", options));
  statusSignature.value = requestedSignature;
}

let statusTime = -Infinity;

async function readStatusIfDue(): Promise<void> {
  const hasProblem = problems.value.length > 0 || statusError.value;
  const hasRollback = status.value?.rollbacks?.length;
  let interval = hasProblem || hasRollback ? STATUS_INTERVALS_MS.unhealthy : STATUS_INTERVALS_MS.healthy;
  if (!isStatusCurrent.value) interval = STATUS_INTERVALS_MS.changed;
  if (performance.now() - statusTime < interval) return;
  statusTime = Infinity; // No further request is due until this request has ended.
  statusError.value = isTenant.value ? "" : await readStatus().then(() => "", messageOf);
  isStatusPending.value = false;
  statusTime = performance.now();
}

/** Poll the health for as long as the web UI is open, but only while its tab is visible. */
export async function watchHealth(): Promise<never> {
  for (;;) {
    const start = performance.now();
    if (document.hidden) {
      healthState.value = "pending"; // The last result will be outdated when the user returns.
    } else {
      await readFaults();
      void readStatusIfDue();
    }
    await sleep(Math.max(HEALTH_INTERVAL_MS, Math.min(performance.now() - start, LATE_TIMEOUT_MS)));
  }
}
