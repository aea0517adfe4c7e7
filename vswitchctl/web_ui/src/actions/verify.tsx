/** Verifies the installed flows against the topology, as `vswitchctl verify` does. */

import { ShieldCheck } from "lucide-preact";
import { api, ApiError, type Schemas } from "../api/client";
import { jsonLines, STREAM } from "../api/streams";
import { Facts, Notice } from "../components";
import { count, formatNumber } from "../format";
import { isTenant } from "../state/session";
import { ProblemList, type ProblemItem } from "../views/problems";
import { startTask, type Task } from "./tasks";

type Result = Schemas["VerifyView"];
type Update = { done: number; total: number; result: Result | null } | Schemas["Problem"];

function describeIsolation({
  tenant,
  other,
  status,
  routers,
  mirrors = [],
  counterexample,
  reason,
}: Schemas["IsolationView"]): string {
  if (status === "false") return `Tenant ${tenant} reaches tenant ${other}: ${counterexample?.sentence}`;
  if (status === "unproven")
    return `The isolation of tenant ${tenant} from tenant ${other} is not proven${reason ? `: ${reason}` : ""}.`;
  const connections = [...routers.map((router) => `router ${router}`), ...mirrors];
  return `The topology connects tenant ${tenant} to tenant ${other}: ${connections.join("; ")}`;
}

const breaksIsolation = ({ status, lost }: Schemas["IsolationView"]) =>
  status === "false" || (status === "unproven" && lost > 0);

const describeUnknown = ({ reason, remedy }: Schemas["UnknownView"]) => ({
  reason: `Not proven: ${reason}.`,
  remedy,
});

function describeAssertion({ text, line, status, reason, assumption }: Schemas["AssertionView"]): string {
  const title = `The assertion "${text}"${line ? ` (${line})` : ""}`;
  if (assumption) return `${title} holds, assuming that ${assumption}.`;
  if (status === "holds") return `${title} holds.`;
  return `${title} ${status === "broken" ? "is broken" : "cannot be decided"}: ${reason}`;
}

/** Return the reasons why the verification fails. They correspond to the property `VerifyView.holds`. */
function failuresOf(result: Result): ProblemItem[] {
  const { beyond } = result.proof;
  const failures: { reason: string; remedy?: string }[] = [
    ...result.assertions
      .filter(({ status }) => status !== "holds")
      .map((assertion) => ({ reason: describeAssertion(assertion), remedy: assertion.remedy })),
    ...result.differences.map(({ source, to, traffic, found, expected, reason, line }) => ({
      reason: `${source} → ${to} (${traffic}): ${found}`,
      remedy: `The topology ${expected ? "allows" : "forbids"} this traffic: ${reason}${line ? ` (${line})` : ""}`,
    })),
    ...result.isolation.filter(breaksIsolation).map((check) => ({ reason: describeIsolation(check) })),
    ...result.unknowns.filter(({ kind }) => kind !== "limit").map(describeUnknown),
    ...result.blocked.map(({ fault, pairs }) => ({
      ...fault,
      reason: `A fault blocks ${count(pairs.length, "pair")}: ${fault.reason}`,
    })),
    ...result.protections.failed,
    ...result.mirror_ports.map((port) => ({
      reason: `A mirror that vswitchctl does not manage sends packets to ${port}.`,
    })),
    ...(beyond ? [{ reason: `${count(beyond, "packet")} could not be traced to the end.` }] : []),
  ];
  return failures.map(({ reason, remedy }) => ({ severity: "failed", reason, remedy }));
}

function remarksOf(result: Result): ProblemItem[] {
  return [
    ...result.assertions
      .filter(({ status }) => status === "holds")
      .map((assertion) => ({
        severity: "holds",
        reason: describeAssertion(assertion),
        remedy: assertion.description,
      })),
    ...result.unknowns
      .filter(({ kind }) => kind === "limit")
      .map((unknown) => ({ severity: "unproven", ...describeUnknown(unknown) })),
    ...result.proof.unproven.map((reason) => ({ severity: "unproven", reason })),
    ...result.other_faults.map(({ reason, remedy }) => ({ severity: "warning", reason, remedy })),
    ...result.isolation
      .filter((check) => check.status !== "holds" && !breaksIsolation(check))
      .map((check) => ({ severity: check.status, reason: describeIsolation(check) })),
    ...result.assumptions.map(({ text, entities }) => ({
      severity: "assumed",
      reason: text,
      remedy: entities.join(", "),
    })),
  ];
}

function Report({ result }: { result: Result }) {
  const { proof, isolation } = result;
  const failures = failuresOf(result);
  const provenCount = isolation.filter(({ status }) => status === "holds").length;
  return (
    <>
      {!failures.length && <Notice tone="ok">The flows match the topology for all checked packets.</Notice>}
      <ProblemList items={failures} />
      <Facts
        facts={[
          ["Generation", `${result.generation} (${result.status.replace("-", " ")})`],
          [
            "Checked",
            `${formatNumber(proof.asked)} of ${count(Math.max(proof.asked, proof.of), "packet")}, with ${count(proof.traces, "trace")}`,
          ],
          ["Sample", proof.sample],
          [
            "Isolation",
            isolation.length > 0 &&
              `proven for ${provenCount} of ${count(isolation.length, "pair")} of tenants`,
          ],
        ]}
      />
      <ProblemList items={remarksOf(result)} />
    </>
  );
}

async function verify(task: Task, topology: string, source?: string): Promise<void> {
  const controller = new AbortController();
  task.stop.value = {
    label: "Stop",
    request: async () => controller.abort(new Error("You stopped the verification.")),
  };
  const params = { path: { name: topology }, query: { from: source, format: "ndjson" } } as const;
  for await (const update of jsonLines<Update>(
    api.GET("/topologies/{name}:verify", { ...STREAM, params, signal: controller.signal }),
  )) {
    if ("detail" in update) throw new ApiError(update.status, update.detail, update.remedy);
    if (update.result) {
      task.content.value = <Report result={update.result} />;
      if (failuresOf(update.result).length) throw new Error("The verification failed.");
      return;
    }
    task.content.value = (
      <progress
        class="task-progress"
        aria-label="Checked packets"
        value={update.done}
        max={update.total || 1}
      />
    );
  }
  throw new Error("The connection was lost before the verification ended.");
}

/** Show a button that verifies a topology, or only the traffic from the node `source`. */
export function VerifyButton({
  topology,
  source,
  small,
}: {
  topology: string;
  source?: string;
  small?: boolean;
}) {
  if (isTenant.value) return null;
  const title = source ? `Verification of the traffic from ${source}` : `Verification of ${topology}`;
  return (
    <button
      class={small ? "small" : ""}
      onClick={() => startTask(title, (task) => verify(task, topology, source))}
    >
      <ShieldCheck />
      Verify
    </button>
  );
}
