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
type Update =
  { done: number; total: number; result: Result | null; findings: ProblemItem[] } | Schemas["Problem"];

const isFailure = ({ severity }: ProblemItem) => severity === "failed";

function Report({ result, findings }: { result: Result; findings: ProblemItem[] }) {
  const { proof, isolation } = result;
  const failures = findings.filter(isFailure);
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
      <ProblemList items={findings.filter((finding) => !isFailure(finding))} />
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
      task.content.value = <Report result={update.result} findings={update.findings} />;
      if (update.findings.some(isFailure)) throw new Error("The verification failed.");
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
