/** A plan: which traffic is gained or lost, and what changes in the topology and on the hosts. */

import type { ComponentChildren } from "preact";
import type { Schemas } from "../api/client";
import { Badge, Notice } from "../components";
import { asSentence, count, formatTime } from "../format";
import { interfaceLabel } from "../objects/nodes";
import { baseName } from "./files";

const MAX_ENTRIES = 200;
const ACTION_TONES = { add: "ok", change: "warn", remove: "bad" } as const;

type Traffic = Omit<Schemas["TrafficChange"], "ports">;

export function PlanSummary({ plan }: { plan: Schemas["PlanView"] }) {
  const { declared, impact, interruptions } = plan;
  const traffic = declared?.traffic ?? declared?.partial_traffic ?? [];
  const { today, later, hidden } = Object.groupBy(traffic, (change) => {
    if (change.new_subnet) return "hidden";
    return change.absent_vm ? "later" : "today";
  });
  const notCompared = declared?.not_compared ?? [];
  const lists = [declared?.changes, declared?.addresses, traffic, plan.changes, plan.flows, interruptions];
  if (!lists.some((list) => list?.length)) {
    return <p>Nothing would change in the network.</p>;
  }
  return (
    <>
      <Entries
        name="unmatched"
        title="Names that match no VM yet"
        entries={declared?.unmatched_vms}
        render={unmatchedEntry}
      />
      <Entries
        name="interruptions"
        title="Interruptions"
        entries={interruptions}
        render={interruptionEntry}
      />
      <Entries
        name="traffic"
        title="Effect on traffic"
        entries={today}
        render={(change) => trafficEntry(change, plan.topology)}
      />
      <Entries
        name="later"
        title="Effect once the named VM joins"
        entries={later}
        render={(change) => trafficEntry(change, plan.topology)}
      />
      <Entries
        folded
        name="hidden"
        title="Traffic that is lost only if the new subnet is in use outside"
        entries={hidden}
        render={(change) => trafficEntry(change, plan.topology)}
      />
      {!declared?.traffic && (
        <Notice tone="warn">
          The effect on traffic was not computed completely, because the comparison takes too much work. Any
          traffic may change.
        </Notice>
      )}
      {declared?.is_handover && (
        <p>The VMs keep their network. The ACLs apply only while this topology exists.</p>
      )}
      {notCompared.length > 0 && !declared?.is_handover && (
        <Notice tone="warn">
          Other traffic may change too, because these changes were not fully compared:{" "}
          {notCompared.join("; ")}
        </Notice>
      )}
      {declared?.traffic?.length === 0 && notCompared.length === 0 && (
        <p class="soft">The same traffic is allowed as before.</p>
      )}
      {!!impact?.ending && (
        <Notice tone="warn">The change will end the open connections that are no longer allowed.</Notice>
      )}
      {!!impact?.replugged.length && (
        <Notice tone="warn">
          The change disconnects or modifies the ports of: {impact.replugged.join(", ")}.
        </Notice>
      )}
      <Entries
        name="hits"
        title="Hits of removed or narrowed rules"
        entries={plan.rule_hits}
        render={hitsEntry}
      />
      <Entries
        name="declared"
        title="Changes in the topology"
        entries={declared?.changes.filter((change) => !change.generated)}
        render={declaredEntry}
      />
      <Entries
        name="addresses"
        title="Changed IP addresses"
        entries={declared?.addresses}
        render={(change) => addressEntry(change, plan.topology)}
      />
      <Entries
        folded
        name="rules"
        title="Rules that allow or block this traffic"
        entries={impact?.lines}
        render={(line) => ruleEntry(line, plan.topology)}
        omitted={impact?.more}
      />
      <Entries
        folded
        name="devices"
        title={`${count(plan.changes.length, "change")} to devices and ports`}
        entries={plan.changes}
        render={deviceEntry}
      />
    </>
  );
}

interface EntriesProps<Entry> {
  name: string;
  title: string;
  entries: Entry[] | undefined;
  render(entry: Entry): ComponentChildren;
  omitted?: number;
  folded?: boolean;
}

function Entries<Entry>({ name, title, entries, render, omitted = 0, folded }: EntriesProps<Entry>) {
  if (!entries?.length) return null;
  const hidden = omitted + Math.max(0, entries.length - MAX_ENTRIES);
  const list = (
    <ul class={`plan-list plan-${name}`}>
      {entries.slice(0, MAX_ENTRIES).map((entry) => (
        <li>{render(entry)}</li>
      ))}
      {hidden > 0 && <li class="soft">The list omits {count(hidden, "more change")}.</li>}
    </ul>
  );
  return folded ? (
    <details>
      <summary>{title}</summary>
      {list}
    </details>
  ) : (
    <section>
      <h3>{title}</h3>
      {list}
    </section>
  );
}

const cite = (source?: string | null) => source && <span class="soft"> ({source})</span>;
const citeLine = (source?: string | null) => cite(source && baseName(source));

const limited = (addresses: string) => addresses && <span class="soft"> ({addresses})</span>;

function trafficEntry(change: Traffic, topology: string) {
  const { gained, pairs } = change;
  const details = [
    change.nat_address && `NAT address ${change.nat_address}`,
    change.through_host && "through the host's address",
    change.inside_port && `inside port ${change.inside_port}`,
    change.certain === false && "not certain",
  ].filter(Boolean);
  return (
    <div
      class={`impact ${gained ? "impact-gained" : "impact-lost"} ${change.new_subnet ? "impact-minor" : ""}`}
    >
      <span class="impact-arrow">
        <Badge tone={toneOf(change)}>{gained ? "gained" : "lost"}</Badge> <b>{change.traffic}</b>
        {details.length > 0 && ` (${details.join(", ")})`}
      </span>
      <span class="visually-hidden"> from </span>
      <span class="impact-end impact-source">
        {interfaceLabel(topology, change.source)}
        {limited(change.source_addresses)}
      </span>
      <span class="visually-hidden"> to </span>
      <span class="impact-end">
        {interfaceLabel(topology, change.to)}
        {limited(change.to_addresses)}
      </span>
      {(pairs > 1 || change.later_vms) && (
        <span class="soft impact-more">
          {pairs > 1 && ` and ${count(pairs - 1, "more pair")}`}
          {change.later_vms && " (also for VMs that join later)"}
        </span>
      )}
    </div>
  );
}

/** New access from the outside is no good news, so it has the tone of a warning. */
function toneOf({ gained, networks, new_subnet: isMinor, absent_vm: isLater }: Traffic) {
  if (isMinor || isLater) return "neutral";
  if (!gained) return "bad";
  return networks[0] === "outside" ? "warn" : "ok";
}

function declaredEntry({ action, kind, name, source, context, fields }: Schemas["DeclaredChange"]) {
  return (
    <>
      <Badge tone={ACTION_TONES[action]}>{action}</Badge> {kind} <b>{name}</b>
      {citeLine(source)}
      {context && <div class="soft">{context}</div>}
      {fields.map((field) => (
        <div class="mono">
          {field.key}:{" "}
          {action === "change"
            ? `${field.old ?? "(none)"} → ${field.new ?? "(none)"}`
            : (field.new ?? field.old)}
        </div>
      ))}
    </>
  );
}

function interruptionEntry({ kind, message }: Schemas["InterruptionView"]) {
  return (
    <>
      <Badge tone={kind === "unknown" ? "warn" : "bad"}>{kind}</Badge> {asSentence(`This change ${message}`)}
    </>
  );
}

function hitsEntry(rule: Schemas["RuleHits"]) {
  const starts = Object.entries(rule.since ?? {}).map(
    ([host, time]) => `on ${host} since ${formatTime(time)}`,
  );
  const missing = rule.missing_hosts ?? [];
  return (
    <>
      <Badge tone={rule.packets ? "warn" : "neutral"}>{count(rule.packets, "packet")}</Badge> Rule{" "}
      {rule.number} of <b>{rule.acl}</b>: {rule.words}
      {starts.length > 0 && <div class="soft">Counted {starts.join(", ")}, or earlier.</div>}
      {missing.length > 0 && <div class="soft">The hits on {missing.join(", ")} are unknown.</div>}
    </>
  );
}

function addressEntry(change: Schemas["AddressChange"], topology: string) {
  return (
    <>
      {interfaceLabel(topology, change.name)}: {change.old.join(", ") || "(none)"} →{" "}
      {change.new.join(", ") || "(none)"}
      <div class="soft">{change.consequence}</div>
    </>
  );
}

function unmatchedEntry({ name, used_by: uses, suggestion }: Schemas["UnmatchedName"]) {
  return (
    <>
      {name}
      {cite(uses.map((use) => (use.source ? baseName(use.source) : use.entity)).join(", "))}
      {suggestion && <div class="soft">Did you mean {suggestion}?</div>}
    </>
  );
}

function ruleEntry(line: Schemas["ImpactLine"], topology: string) {
  return (
    <>
      {trafficEntry({ ...line, traffic: line.summary }, topology)}
      <div>
        Now: {line.before}
        {citeLine(line.before_line)}
      </div>
      <div>
        Afterwards: {line.reason}
        {citeLine(line.line)}
      </div>
    </>
  );
}

function deviceEntry({ action, kind, name, host, reason }: Schemas["ChangeView"]) {
  return (
    <>
      {action} {kind} {name}
      {host && ` on ${host}`}
      {cite(reason)}
    </>
  );
}
