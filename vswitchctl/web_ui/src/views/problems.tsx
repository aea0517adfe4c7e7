/** Shows problems and health checks, each with its reason and its remedy. */

import { useState } from "preact/hooks";
import { Card, ObjectLink, Remedy, SimilarWarnings, SourceLink, StateBadge } from "../components";
import { count } from "../format";
import type { ObjectHealth } from "../objects/health";
import { objectOf } from "../objects/nodes";
import { faults, type HealthCheck } from "../state/health";
import { objectHref, type ObjectRef } from "../state/router";

const MAX_INITIAL_ITEMS = 8;

/** For these results of a verification, the second text is a remark instead of a remedy. */
const NO_PROBLEMS = ["holds", "assumed"];

export const checkTitle = (kind: string) => faults.value.titles[kind] ?? kind;

export interface ProblemItem {
  severity: string;
  kind?: string;
  reason: string;
  remedy?: string;
  topology?: string;
  entity?: string;
  source?: string | null;
  hosts?: string[];
  consequences?: string[];
  similar?: string[];
}

function ProblemEntry({
  severity,
  kind,
  reason,
  remedy,
  topology = "",
  entity = "",
  source,
  hosts = [],
  consequences = [],
  similar = [],
}: ProblemItem) {
  const host: ObjectRef | undefined =
    hosts.length === 1 ? { kind: "host", topology: "", name: hosts[0] } : undefined;
  const object = objectOf({ topology, entity }) ?? host;
  return (
    <li>
      <StateBadge state={severity} />
      <div>
        <div>{reason}</div>
        {remedy && (
          <div class="soft">
            {NO_PROBLEMS.includes(severity) ? remedy : <Remedy kind={kind}>{remedy}</Remedy>}
          </div>
        )}
        {object && objectHref(object) !== location.hash && (
          <div class="row">
            <ObjectLink {...object}>Show {object.name}</ObjectLink>
            <SourceLink topology={topology} source={source} entity={entity} />
          </div>
        )}
        {consequences.length > 0 && (
          <details>
            <summary>{count(consequences.length, "other fault")} with this cause</summary>
            {consequences.map((text) => (
              <p class="soft">{text}</p>
            ))}
          </details>
        )}
        <SimilarWarnings texts={similar} />
      </div>
    </li>
  );
}

export function ProblemList({ items }: { items: ProblemItem[] }) {
  const [showsAll, setShowsAll] = useState(false);
  const shownItems = showsAll ? items : items.slice(0, MAX_INITIAL_ITEMS);
  if (!items.length) return null;
  return (
    <>
      <ul class="problem-list">
        {shownItems.map((item) => (
          <ProblemEntry {...item} />
        ))}
      </ul>
      {shownItems.length < items.length && (
        <button onClick={() => setShowsAll(true)}>Show all {items.length}</button>
      )}
    </>
  );
}

/** Return one item for each cause of faults, and one item for each kind of check that passes. */
function describeChecks(checks: HealthCheck[]): ProblemItem[] {
  const groups = Map.groupBy(checks, ({ health, kind, cause, reason }) =>
    health === "ok" ? kind : [health, kind, cause || reason].join(),
  );
  return [...groups.values()].map((group) => {
    const [check] = group;
    if (check.health !== "ok") {
      const consequences = [...new Set(group.map(({ reason }) => reason))].slice(1);
      return { ...check, severity: check.health, consequences };
    }
    const names = [...new Set(group.map(({ name }) => name))].filter(
      (name) => name && name !== checkTitle(check.kind),
    );
    const details = names.length > MAX_INITIAL_ITEMS ? `${names.length} are working` : names.join(", ");
    return { severity: "ok", reason: [checkTitle(check.kind), details].filter(Boolean).join(": ") };
  });
}

export function HealthCard({ health: { state, checks, risks } }: { health: ObjectHealth }) {
  return (
    <Card title="Health" actions={<StateBadge state={state} />}>
      <ProblemList items={describeChecks(checks)} />
      {risks.length > 0 && <h3>Faults that may affect the traffic</h3>}
      <ProblemList items={describeChecks(risks)} />
      {!checks.length && !risks.length && (
        <p class="soft">
          {state === "no fault"
            ? "This object has no health check of its own, and no known fault affects it."
            : "The health is not known."}
        </p>
      )}
    </Card>
  );
}
