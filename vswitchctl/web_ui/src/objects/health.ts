/** Looks up the health that the daemon reports for an object. */

import { computed } from "@preact/signals";
import { faults, healthState, type HealthCheck, type SiteHealth } from "../state/health";
import { healthChecks, hosts } from "../state/inventory";
import { domainOf, type MapNode } from "./nodes";

export interface ObjectHealth {
  state: string;
  checks: HealthCheck[];
  /** The faults of other objects through which the traffic of this object may pass. */
  risks: HealthCheck[];
}

/** A host has no topology, and a topology has no entity. */
interface Subject {
  topology?: string;
  entity?: string;
}

/** The states that need attention, with the worst one first. */
export const ALARMS = ["down", "degraded", "unknown", "at-risk"];

const keyOf = ({ topology = "", entity = "" }: Subject) => `${topology}/${entity}`;

function index(site: SiteHealth | undefined): Map<string, ObjectHealth> {
  const lookUp = (numbers: number[]) => numbers.map((number) => site!.reports[number]);
  return new Map(
    site?.objects.map(({ health, reports, risks, ...subject }) => {
      const state = risks.length && !ALARMS.includes(health) ? "at-risk" : health;
      return [keyOf(subject), { state, checks: lookUp(reports), risks: lookUp(risks) }];
    }),
  );
}

const faultyObjects = computed(() => index(faults.value));
const allObjects = computed(() => index(healthChecks.data.value));

/** Return the health of an object if a fault concerns it. */
export const faultsOf = (subject: Subject) => faultyObjects.value.get(keyOf(subject));

/** The faults are polled more often than the other checks, and so they override them. */
export function healthOf(subject: Subject, unchecked = "no fault"): ObjectHealth {
  const { state = unchecked, checks = [] } = allObjects.value.get(keyOf(subject)) ?? {};
  const passed = checks.filter(({ health }) => !ALARMS.includes(health));
  const current = faultsOf(subject);
  if (current) return { ...current, checks: [...current.checks, ...passed] };
  if (healthState.value === "failed") return { state: "unknown", checks: passed, risks: [] };
  const isKnown = healthState.value === "known" && healthChecks.data.value && !ALARMS.includes(state);
  return { state: isKnown ? state : "", checks: passed, risks: [] };
}

export const healthOfHost = (name: string) => healthOf({ entity: `hosts/${name}` });

/** The absence of faults says nothing about a VM without a check, or about a node that is not configured. */
export function healthOfNode({ topology, name, kind, status }: MapNode): ObjectHealth {
  const needsCheck = kind === "vm" || status !== "in-sync";
  return healthOf({ topology, entity: `nodes/${name}` }, needsCheck ? "unchecked" : "no fault");
}

/** Return libvirt's state of a VM, or "" for another node. A host that does not reply leaves only an old state. */
export function domainState(node: MapNode): string {
  const state = domainOf(node)?.state ?? "";
  const isSilent = hosts.data.value?.some(({ name, reachable }) => name === node.host && !reachable);
  return state && isSilent ? "unknown" : state;
}
