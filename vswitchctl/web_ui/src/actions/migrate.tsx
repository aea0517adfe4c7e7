/** Migrates one VM, or evacuates a host. */

import { ArrowRightLeft, DoorOpen } from "lucide-preact";
import { api, type Schemas } from "../api/client";
import { jsonLines, STREAM } from "../api/streams";
import { Facts, Notice, StateBadge } from "../components";
import { byName, count, formatBytes } from "../format";
import { isEndpoint, nodes } from "../objects/nodes";
import { hosts } from "../state/inventory";
import { ActionForm } from "./form";
import { startTask, type Task } from "./tasks";

type Step = Schemas["EvacuationProgress"];

const OPTIONS = {
  copy_disks: "Copy the disks that are not on shared storage.",
  tls: "Encrypt with QEMU's certificates instead of a tunnel through libvirt.",
  plain: "Do not encrypt. Anyone on the network between the hosts can read the memory and the disks.",
  force: "Accept the risks for which the migration would be refused.",
  compressed: "Compress the memory during the transfer.",
  auto_converge: "Slow the VM down if it changes its memory faster than it can be copied.",
  post_copy: "Use post-copy. If the network fails during the transfer, the VM can be lost.",
} satisfies Partial<Record<keyof Schemas["MigrationRequest"], string>>;

const UNKNOWN_RESULT =
  "The connection was lost, so the result is unknown. The list of VMs shows the host of each VM.";

function TransferOptions() {
  return (
    <details>
      <summary>Options</summary>
      <div class="stack">
        {Object.entries(OPTIONS).map(([name, text]) => (
          <label class="option">
            <input type="checkbox" name={name} />
            <span>
              {text} <span class="soft mono">--{name.replace("_", "-")}</span>
            </span>
          </label>
        ))}
        <label class="field">
          Bandwidth limit in MiB/s
          <input type="number" name="bandwidth" min={1} placeholder="No limit" />
        </label>
        <label class="field">
          Time limit for each VM in seconds
          <input type="number" name="time_limit" min={1} placeholder="No limit" />
        </label>
      </div>
    </details>
  );
}

function readOptions(form: FormData) {
  return {
    ...Object.fromEntries(Object.keys(OPTIONS).map((name) => [name, form.has(name)])),
    bandwidth: Number(form.get("bandwidth")) || undefined,
    time_limit: Number(form.get("time_limit")) || undefined,
  };
}

function Destination({ source, isOptional }: { source: string; isOptional?: boolean }) {
  const endpoints = Map.groupBy(nodes.value.filter(isEndpoint), (node) => node.host);
  const others = (hosts.data.value ?? []).filter(({ name }) => name !== source).sort(byName);
  let placeholder = isOptional ? "Any suitable host" : "Choose a host";
  if (!others.length) placeholder = "There is no other host";
  return (
    <label class="field">
      Destination host
      <select name="to" required={!isOptional} autofocus>
        <option value="">{placeholder}</option>
        {others.map(({ name, reachable, maintenance }) => (
          <option key={name} value={name} disabled={!reachable || maintenance}>
            {name} ({reachable ? count(endpoints.get(name)?.length ?? 0, "endpoint") : "does not reply"}
            {maintenance && ", in maintenance"})
          </option>
        ))}
      </select>
    </label>
  );
}

const hasEnded = (step: Step) => step.phase === "done" || step.phase === "failed";

function Progress({ step }: { step: Step }) {
  const total = step.total + step.disk_total;
  const copied = total - step.remaining - step.disk_remaining;
  const downtime = step.downtime_ms ?? step.record?.paused_ms;
  return (
    <div class="stack">
      <div class="row" role="status">
        <StateBadge state={step.phase} />
        <b>
          {step.guest}
          {step.to && ` → ${step.to}`}
        </b>
      </div>
      {!hasEnded(step) && (
        <progress
          class="task-progress"
          aria-label={`Migration of ${step.guest}`}
          value={copied}
          max={total || 1}
        />
      )}
      <Facts
        facts={[
          ["Copied", !hasEnded(step) && total > 0 && `${formatBytes(copied)} of ${formatBytes(total)}`],
          ["Duration", step.seconds > 0 && `${step.seconds.toFixed(1)} s`],
          ["Downtime", step.phase === "done" && typeof downtime === "number" && `${downtime} ms`],
          ["Transferred", step.record && count(step.record.connections, "connection")],
          ["Reason", step.error],
        ]}
      />
      {step.warning && <Notice tone="warn">{step.warning}</Notice>}
      {step.notes.map((note) => (
        <Notice tone="warn">{note}</Notice>
      ))}
    </div>
  );
}

/** Show the latest step of each VM. Return the number of VMs, or throw an error unless all have migrated. */
async function follow(
  task: Task,
  request: Promise<{ response: Response }>,
  defaults: Partial<Step> = {},
): Promise<number> {
  const steps = new Map<string, Step>();
  for await (const line of jsonLines<Step>(request)) {
    const step = { ...defaults, ...line };
    if (!step.guest) throw new Error(step.error); // The evacuation as a whole has failed.
    steps.set(step.guest, step);
    task.content.value = [...steps.values()].map((latest) => <Progress key={latest.guest} step={latest} />);
  }
  if (![...steps.values()].every(hasEnded)) throw new Error(UNKNOWN_RESULT);
  const failed = [...steps.values()].filter(({ phase }) => phase === "failed");
  if (failed.length)
    throw new Error(`The migration of ${failed.map((step) => step.guest).join(", ")} failed.`);
  return steps.size;
}

export function MigrateButton({ name, host, isVm }: { name: string; host: string; isVm: boolean }) {
  function migrate(form: FormData) {
    const to = String(form.get("to"));
    const params = { path: { domain: name }, query: { host } };
    void startTask(`Migration of ${name} to ${to}`, async (task) => {
      if (isVm)
        task.stop.value = {
          label: "Abort",
          request: () => api.DELETE("/vms/{domain}/migration", { params }),
        };
      const request = api.POST("/vms/{domain}/migration", {
        ...STREAM,
        params,
        body: { to, ...readOptions(form) },
      });
      if (!(await follow(task, request, { guest: name, to }))) throw new Error(UNKNOWN_RESULT);
    });
  }
  return (
    <ActionForm label="Migrate" icon={ArrowRightLeft} title={`Migrate ${name}`} onSubmit={migrate}>
      <p>
        {name} is on host {host}. Keep this browser tab open, because closing it aborts the migration.
      </p>
      <Destination source={host} />
      {isVm && <TransferOptions />}
    </ActionForm>
  );
}

export function EvacuateButton({ host }: { host: string }) {
  function evacuate(form: FormData) {
    const params = { query: { host } };
    const to = String(form.get("to"));
    const body = { to: to ? [to] : undefined, ...readOptions(form) };
    void startTask(`Evacuation of ${host}`, async (task) => {
      task.stop.value = { label: "Abort", request: () => api.DELETE("/evacuation", { params }) };
      if (!(await follow(task, api.POST("/evacuation", { ...STREAM, params, body })))) {
        task.content.value = <Notice>Host {host} has no VM or movable namespace to migrate.</Notice>;
      }
    });
  }
  return (
    <ActionForm label="Evacuate" icon={DoorOpen} title={`Evacuate ${host}`} onSubmit={evacuate}>
      <p>
        This action migrates the VMs and the movable namespaces of {host} to other hosts. Keep this browser
        tab open, because closing it aborts the evacuation.
      </p>
      <Destination source={host} isOptional />
      <TransferOptions />
    </ActionForm>
  );
}
