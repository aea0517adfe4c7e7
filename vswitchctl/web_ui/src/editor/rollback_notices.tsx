/** Report each rollback until the user dismisses it. The history also has those of other people. */

import { signal } from "@preact/signals";
import { useEffect } from "preact/hooks";
import { api, body, type Schemas } from "../api/client";
import { asSentence, formatTime } from "../format";
import { topologies } from "../state/inventory";
import { revision, useQuery } from "../state/resource";
import { isOperator } from "../state/session";
import { Dismissible } from "./feedback";

type Change = Schemas["GenerationView"];

const MAX_CHANGES = 1000;
const MAX_NOTICES = 3;

/** The time of the latest change when this browser first saw the site. Earlier rollbacks are no news. */
const SINCE_ITEM = "vswitchctl.rollbacks-since";
const DISMISSED_ITEM = "vswitchctl.dismissed-rollbacks";

const dismissed = signal<string[]>(JSON.parse(localStorage.getItem(DISMISSED_ITEM) ?? "[]"));

const idOf = ({ topology, generation, time }: Change) => `${topology} ${generation} ${time}`;
const timeOf = ({ time }: Change) => (time ? Date.parse(time) : 0);

/** Hide the notice of a generation. The user needs none for a rollback that this browser has just made. */
export function dismissRollback(change: Change): void {
  dismissed.value = [...dismissed.value, idOf(change)].slice(-MAX_CHANGES);
  localStorage.setItem(DISMISSED_ITEM, JSON.stringify(dismissed.value));
}

async function loadRollbacks(signal: AbortSignal): Promise<Change[]> {
  const params = { query: { latest: MAX_CHANGES } };
  const changes = await body(api.GET("/topologies:history", { params, signal }));
  const since = localStorage.getItem(SINCE_ITEM) ?? String(Math.max(0, ...changes.map(timeOf)));
  localStorage.setItem(SINCE_ITEM, since);
  return changes
    .filter((change) => (change.kind === "rollback" || change.by_timer) && timeOf(change) >= Number(since))
    .sort((a, b) => timeOf(b) - timeOf(a));
}

function describe({ topology, generation, kind, by_timer, by, summary, time }: Change): string {
  const when = time ? ` at ${formatTime(time)}` : "";
  if (!by_timer)
    return asSentence(`Topology ${topology} was rolled back${by && ` by ${by}`}${when}, ${summary}`);
  const outcome = kind === "destroy" ? "removed" : "rolled back";
  return `Generation ${generation - 1} of topology ${topology} was not confirmed in time, so it was ${outcome}${when}.`;
}

export function RollbackNotices() {
  const generations = topologies.data.value?.map(({ name, generation }) => `${name} ${generation}`).join();
  const {
    data = [],
    error,
    reload,
  } = useQuery(async (signal) => (generations === undefined ? [] : loadRollbacks(signal)), [generations]);
  useEffect(() => void (error && reload()), [revision.value]);
  const news = data.filter((change) => !dismissed.value.includes(idOf(change)));
  return (
    <>
      {news.slice(0, MAX_NOTICES).map((change) => (
        <Dismissible
          key={idOf(change)}
          tone="warn"
          text={describe(change) + (isOperator.value ? " History has the undone text." : "")}
          onDismiss={() => dismissRollback(change)}
        />
      ))}
    </>
  );
}
