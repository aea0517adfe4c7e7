/**
 * Follows the health of the network. A change of the health causes no event, so this module polls.
 *
 * GET /health:objects is cheap and is polled often. GET /status also runs doctor on every host.
 */

import { batch, computed, signal } from "@preact/signals";
import { api, body, messageOf, type Schemas } from "../api/client";
import { sleep } from "../api/streams";
import { hosts, networkMap, topologies } from "./inventory";
import { refresh } from "./resource";
import { isTenant } from "./session";

export type HealthCheck = Schemas["HealthView"];
export type SiteHealth = Schemas["SiteHealth"];

const HEALTH_INTERVAL_MS = 3000;
const STATUS_INTERVALS_MS = { changed: 5000, unhealthy: 20_000, healthy: 60_000 };

/** The health counts as unknown while a reply is this late. A silent host delays the reply by 5 seconds. */
const LATE_TIMEOUT_MS = 10_000;
const REPLY_TIMEOUT_MS = 90_000;

export const healthState = signal<"pending" | "known" | "failed">("pending");
export const healthError = signal("");
/** The faults, and the objects that they concern. */
export const faults = signal<SiteHealth>({ objects: [], reports: [], problems: [], titles: {} });
export const status = signal<Schemas["StatusView"] | undefined>(undefined);
export const statusError = signal("");
export const isStatusPending = signal(true);

/** The warnings that are not accepted, grouped by their code, with the most serious first. */
export const warningKinds = computed(() => [
  ...Map.groupBy(status.value?.warning_details ?? [], (warning) => warning.code).values(),
]);

/** The objects that are not in sync. Only the status says whether that is a problem. */
export const outOfSync = computed(() => {
  const { nodes = [], links = [] } = networkMap.data.value ?? {};
  return Object.entries({ hosts: hosts.data.value ?? [], nodes, links })
    .flatMap(([section, objects]) => objects.map((one) => ({ ...one, entity: `${section}/${one.name}` })))
    .filter(({ status }) => status !== "in-sync");
});

/** A status is outdated after any change of the faults, even if a later change restores the former faults. */
const faultChanges = signal(0);
const signature = computed(() => {
  const states = outOfSync.value.map((object) => `${object.name} ${object.status}`);
  const unconfirmed = topologies.data.value?.filter((topology) => topology.confirm_by) ?? [];
  const generations = unconfirmed.map((topology) => `${topology.name} ${topology.generation}`);
  return `${healthState.value} ${faultChanges.value} ${states} ${generations}`;
});
const statusSignature = signal("");
export const isStatusCurrent = computed(() => statusSignature.value === signature.value);

/** The problems of the site. The faults are read more often, and the status has those that they lack. */
export const problems = computed(() => {
  const reported = status.value?.problems ?? [];
  const others = reported.filter(({ kind }) => kind === "sync" || kind === "doctor");
  const coversFaults = faults.value.problems.every(({ cause }) =>
    reported.some((one) => one.cause === cause),
  );
  return isStatusCurrent.value && coversFaults ? reported : [...faults.value.problems, ...others];
});

function setFaults(newFaults: SiteHealth): void {
  const identify = ({ reports }: SiteHealth) =>
    reports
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
    void readStatusIfDue();
  }, LATE_TIMEOUT_MS);
  try {
    const signal = AbortSignal.timeout(REPLY_TIMEOUT_MS);
    setFaults(await body(api.GET("/health:objects", { params: { query: { faults: true } }, signal })));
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
