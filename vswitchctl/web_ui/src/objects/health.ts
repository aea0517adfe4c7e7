/** Decides which health checks belong to an object, and sums them up in one word. */

import { computed } from "@preact/signals";
import { isLinkFault } from "../maps/faults";
import { faults, healthState, problems, rootFaults, worstHealth, type HealthCheck } from "../state/health";
import { healthChecks, hosts } from "../state/inventory";
import { idOf, isEndpoint, neighborsOf, nodeIdOf, type MapNode } from "./nodes";

export interface ObjectHealth {
  state: string;
  checks: HealthCheck[];
  /** The faults of other objects through which the traffic of this object may pass. */
  risks: HealthCheck[];
}

/** All checks. The faults are polled more often than the other checks, and so they override them. */
export const allChecks = computed(() => {
  const key = ({ host, topology, entity, kind, name }: HealthCheck) =>
    [host, topology, entity, kind, name].join();
  const faultKeys = new Set(faults.value.map(key));
  const others = healthChecks.data.value?.filter(
    (check) => !worstHealth([check]) && !faultKeys.has(key(check)),
  );
  // Only the status reports some faults of a host, for example that its daemon has never connected.
  const hostFaults = problems.value
    .filter(
      ({ kind, cause, hosts }) =>
        kind === "host" && hosts.length === 1 && !faults.value.some((fault) => fault.cause === cause),
    )
    .map(({ hosts: [host], severity, ...problem }): HealthCheck => ({
      ...problem,
      kind: "host",
      host,
      name: host,
      health: severity,
      condition: "",
      blocks: [],
      explained_by: [],
      networks: [],
      ports: [],
    }));
  return [...faults.value, ...hostFaults, ...(others ?? [])];
});

const checksByNode = computed(() => Map.groupBy(allChecks.value, nodeIdOf));
const checksByHost = computed(() => Map.groupBy(allChecks.value, (check) => check.host));
const checksByEntity = computed(() =>
  Map.groupBy(allChecks.value, (check) => `${check.topology}/${check.entity}`),
);
const rootFaultsByHost = computed(() => Map.groupBy(rootFaults(faults.value), (fault) => fault.host));

function affectsWholeHost(check: HealthCheck): boolean {
  return check.kind === "host" || (check.kind === "switch" && !check.entity);
}

export function summarize(checks: HealthCheck[], risks: HealthCheck[] = []): ObjectHealth {
  const isKnown = healthState.value === "known" && healthChecks.data.value;
  const calmState = ["unchecked", "ok", "inactive"].find((state) =>
    checks.some(({ health }) => health === state),
  );
  let state: string = worstHealth(checks);
  if (state) return { state, checks, risks };
  if (risks.length) state = "at risk";
  else if (isKnown) state = calmState ?? "no fault";
  else if (healthState.value === "failed") state = "unknown";
  return { state, checks, risks };
}

/** Summarize an object that still works in part if one of its components is down. */
function summarizeComposite(checks: HealthCheck[], risks: HealthCheck[] = []): ObjectHealth {
  const health = summarize(checks, risks);
  return health.state === "down" ? { ...health, state: "degraded" } : health;
}

function mayAffect(fault: HealthCheck, node: MapNode): boolean {
  if (fault.topology !== node.topology) return false;
  if (["uplink", "bond", "vlan", "tunnel", "link"].includes(fault.kind)) {
    const networks = [...fault.networks, ...fault.blocks.map((block) => block.network)].filter(Boolean);
    return !networks.length || networks.some((network) => node.networks.includes(network));
  }
  const services = node.attachments.flatMap(({ network, router }) => [
    `networks/${network}`,
    `routers/${router}`,
  ]);
  return (
    ["dhcp", "gateway", "next-hop", "exit", "nat"].includes(fault.kind) && services.includes(fault.entity)
  );
}

export function healthOfNode(node: MapNode): ObjectHealth {
  const checksOf = (owner: MapNode) => checksByNode.value.get(idOf(owner)) ?? [];
  if (node.kind === "lan") return summarizeComposite([node, ...neighborsOf(node)].flatMap(checksOf));
  if (node.kind === "overlay") {
    const hostNames = new Set(neighborsOf(node).map((bridge) => bridge.host));
    // The name of a tunnel is its peer, or "SWITCH to PEER" if the tunnel starts at a remote switch.
    const isInside = (check: HealthCheck) =>
      isLinkFault(check)
        ? check.entity.replace("links/", "").split("--").includes(node.name)
        : !check.name || check.name.split(" to ").every((end) => hostNames.has(end));
    return summarizeComposite(
      allChecks.value.filter(
        (check) =>
          ["tunnel", "link"].includes(check.kind) && check.topology === node.topology && isInside(check),
      ),
    );
  }
  const hostChecks = (checksByHost.value.get(node.host) ?? []).filter(
    (check) =>
      affectsWholeHost(check) &&
      (check.health === "down" || (node.kind === "bridge" && check.kind === "switch")),
  );
  // A bridge still forwards packets if one of its mirrors is down.
  if (
    node.kind === "bridge" &&
    !worstHealth(hostChecks) &&
    checksOf(node).every(({ kind }) => kind === "mirror")
  ) {
    return summarizeComposite([...hostChecks, ...checksOf(node)]);
  }
  const risks = isEndpoint(node)
    ? rootFaultsByHost.value.get(node.host)?.filter((fault) => mayAffect(fault, node))
    : [];
  const health = summarize([...hostChecks, ...checksOf(node)], risks);
  // The absence of faults says nothing about a VM without a check, or about a node that is not configured.
  const lacksEvidence = health.state === "no fault" && (node.kind === "vm" || node.status !== "in-sync");
  return lacksEvidence ? { ...health, state: "unchecked" } : health;
}

export function healthOfHost(name: string): ObjectHealth {
  const checks = (checksByHost.value.get(name) ?? []).filter((check) => !check.kind.startsWith("vm-"));
  // If another host is down, this host reports a dead tunnel to it. That is not a fault of this host.
  const ownFaults = rootFaultsByHost.value.get(name) ?? [];
  const ownChecks = checks.filter((check) => affectsWholeHost(check) || ownFaults.includes(check));
  const isDown = worstHealth(checks.filter(affectsWholeHost)) === "down";
  const host = hosts.data.value?.find((host) => host.name === name);
  let state = "unknown";
  if (isDown) state = "down";
  else if (host?.absent) state = "inactive";
  else if (host?.reachable) state = summarizeComposite(ownChecks).state;
  return { state, checks, risks: [] };
}

/** Return the health of a network or a router. A network includes the uplinks that carry it. */
export function healthOfEntity({ topology, entity }: { topology: string; entity: string }): ObjectHealth {
  const risks = faults.value.filter(
    (fault) =>
      fault.topology === topology &&
      fault.entity !== entity &&
      fault.networks.some((network) => entity === `networks/${network}`),
  );
  const health = summarizeComposite(checksByEntity.value.get(`${topology}/${entity}`) ?? []);
  if (!health.checks.length && healthChecks.missingHosts.value) return { ...health, state: "unknown", risks };
  return risks.length && !worstHealth(health.checks) ? summarize(health.checks, risks) : { ...health, risks };
}

/** Return the combined health of several nodes, such as the members of a tenant. */
export function healthOfNodes(members: MapNode[]): ObjectHealth {
  const parts = members.map(healthOfNode);
  return summarizeComposite(
    parts.flatMap((part) => part.checks),
    parts.flatMap((part) => part.risks),
  );
}
