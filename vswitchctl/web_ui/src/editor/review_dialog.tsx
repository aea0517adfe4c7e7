/** The dialog through which every change of a topology passes: the diff, the plan, and the apply. */

import { useEffect, useRef, useState } from "preact/hooks";
import type { Schemas } from "../api/client";
import { Dialog, Loading, Notice, SimilarWarnings } from "../components";
import { asSentence, count } from "../format";
import { refresh, revision, useQuery } from "../state/resource";
import { isOperator } from "../state/session";
import { Confirmation } from "./confirmation";
import { DiffView } from "./diff_view";
import { describeError, Failure, useTask, Warnings } from "./feedback";
import { baseName, loadHistory } from "./files";
import { unseenFailure } from "./open_dialog";
import { PlanSummary } from "./plan_summary";
import { type Harm, nameGeneration, type Proposal, proposeUndo } from "./proposals";
import { dismissRollback } from "./rollback_notices";

const TIMER_MINUTES = [1, 5, 15];
const DEFAULT_TIMER_MINUTES = 5;

interface Props {
  title: string;
  propose(): Promise<Proposal>;
  onClose(): void;
  onBack?(): void;
  onApplied?(topology: string): void;
  warnings?: string[];
}

export function ReviewDialog({ title, propose, onClose, onBack, onApplied, warnings = [] }: Props) {
  const { data: proposal, error } = useQuery(
    () => propose().catch((cause) => Promise.reject(new Error(describeError(cause)))),
    [],
  );
  const rollbackTo = proposal?.rollbackTo;
  const [minutes, setMinutes] = useState(DEFAULT_TIMER_MINUTES);
  const [operation, setOperation] = useState<Schemas["OperationView"]>();
  const [accepted, setAccepted] = useState<Harm[]>([]);
  const task = useTask();
  const isOpen = useRef(true);
  useEffect(() => () => (isOpen.current = false), []);
  if (operation) {
    // An unchanged file creates no generation, and a new topology has no earlier one.
    const canUndo =
      !rollbackTo && operation.generation > 1 && proposal?.plan.generation === operation.generation - 1;
    return (
      <Outcome
        title={title}
        operation={operation}
        canUndo={canUndo}
        isRollback={!!rollbackTo}
        onClose={onClose}
      />
    );
  }

  async function apply({ commit, plan }: Proposal) {
    try {
      const result = await commit(minutes * 60 || undefined).finally(refresh);
      unseenFailure.value = "";
      setOperation(result);
      onApplied?.(result.topology);
    } catch (error) {
      if (isOpen.current) throw error;
      unseenFailure.value = `The change of topology ${plan.topology} has failed: ${describeError(error)}`;
    }
  }
  const applyLabel = rollbackTo ? `Roll back to generation ${rollbackTo}` : "Apply";
  const canApply = proposal && isOperator.value;
  const harms = proposal?.harms ?? [];
  const lacksConsent = harms.some((harm) => !accepted.includes(harm));
  const toggle = (harm: Harm) =>
    setAccepted(accepted.includes(harm) ? accepted.filter((other) => other !== harm) : [...accepted, harm]);
  const footer = (
    <>
      {canApply && !rollbackTo && (
        <select
          class="review-timer"
          aria-label="Confirmation timer"
          value={minutes}
          onChange={(event) => setMinutes(Number(event.currentTarget.value))}
        >
          {TIMER_MINUTES.map((value) => (
            <option value={value}>Roll back unless confirmed in {count(value, "minute")}</option>
          ))}
          <option value={0} disabled={proposal.needsTimer}>
            Apply without a timer
          </option>
        </select>
      )}
      <button disabled={task.isBusy} onClick={onBack ?? onClose}>
        {onBack ? "Back" : "Cancel"}
      </button>
      {canApply && (
        <button
          class={rollbackTo ? "danger" : "primary"}
          disabled={task.isBusy || lacksConsent}
          title={lacksConsent ? "First tick each harm at the top of this dialog." : undefined}
          onClick={() => task.run(() => apply(proposal))}
        >
          {task.isBusy ? "Applying …" : applyLabel}
        </button>
      )}
    </>
  );
  return (
    <Dialog wide title={title} onClose={onClose} footer={footer}>
      <div class="review">
        {!!(error || task.error) && (
          <div ref={(element) => element?.scrollIntoView({ block: "nearest" })}>
            <Failure error={error || task.error} />
          </div>
        )}
        {harms.map((harm) => (
          <HarmNotice harm={harm} isAccepted={accepted.includes(harm)} onToggle={() => toggle(harm)} />
        ))}
        {proposal ? <Details proposal={proposal} warnings={warnings} /> : !error && <Loading />}
      </div>
    </Dialog>
  );
}

/** Review the undo of the last change. */
export function UndoDialog({
  topology,
  generation,
  onClose,
}: {
  topology: string;
  generation: number;
  onClose(): void;
}) {
  return (
    <ReviewDialog
      title={`Undo the last change of topology ${topology}`}
      propose={() => proposeUndo(topology, generation)}
      onClose={onClose}
    />
  );
}

function HarmNotice({ harm, isAccepted, onToggle }: { harm: Harm; isAccepted: boolean; onToggle(): void }) {
  const [first, ...others] = harm.texts.map(asSentence);
  return (
    <Notice tone="bad">
      {first}
      <SimilarWarnings texts={others} />
      {isOperator.value && (
        <label class="review-choice review-consent">
          <input type="checkbox" checked={isAccepted} onChange={onToggle} />
          {harm.label}
        </label>
      )}
    </Notice>
  );
}

function Details({ proposal, warnings }: { proposal: Proposal; warnings: string[] }) {
  const { plan, before, after } = proposal;
  // A proposal has its own warning of a running timer, and those of a checked text with their lines.
  const planWarnings = plan.warnings
    .map((text, index) => ({ text, ...plan.warning_details?.[index] }))
    .filter(({ consent }) => !consent)
    .filter(({ code, in_document }) => code !== "unconfirmed" && !(in_document && proposal.notes));
  // The code "validation" covers many kinds, and a warning without an object is about the whole change.
  const kinds = Map.groupBy(planWarnings, ({ code, entity, text }) =>
    entity && code !== "validation" ? code : text,
  );
  const hostWarnings = [...kinds.values()].map((kind) => kind.map(({ text }) => text));
  const diff = after && (
    <DiffView file={baseName(after.file)} before={before?.text ?? ""} after={after.text} />
  );
  return (
    <>
      <Warnings warnings={[...warnings, ...proposal.warnings, ...hostWarnings]} />
      {before && !before.original && (
        <Notice tone="info">The current text is regenerated. {before.reason}</Notice>
      )}
      {proposal.isGenerated ? (
        <details>
          <summary>The new file</summary>
          {diff}
        </details>
      ) : (
        diff
      )}
      <PlanSummary plan={plan} />
      {!isOperator.value && <Notice tone="info">You need the operator role to apply a change.</Notice>}
    </>
  );
}

function Outcome({
  title,
  operation,
  canUndo,
  isRollback,
  onClose,
}: Pick<Props, "title" | "onClose"> & {
  operation: Schemas["OperationView"];
  canUndo: boolean;
  isRollback: boolean;
}) {
  const [isUndoing, setUndoing] = useState(false);
  const { topology, generation, state } = operation;
  const isGone = operation.kind === "destroy";
  const history = useQuery(() => loadHistory(topology), [revision.value]);
  const latest = history.data?.at(-1);
  const later = history.data?.filter((change) => change.generation > generation && !isGone) ?? [];
  const own = history.data?.find((change) => change.generation === generation);
  useEffect(() => void (isRollback && own && dismissRollback(own)), [own?.time]);
  const isUnconfirmed = generation > (latest?.rolls_back_to ?? Infinity);
  const waiting = operation.hosts.filter((host) => host.state === "running").map((host) => host.host);
  if (isUndoing) return <UndoDialog topology={topology} generation={generation} onClose={onClose} />;
  const footer = (
    <>
      {canUndo && latest?.generation === generation && (
        <button onClick={() => setUndoing(true)}>Undo…</button>
      )}
      <button onClick={onClose}>{latest?.confirm_by ? "Decide later" : "Done"}</button>
    </>
  );
  return (
    <Dialog title={title} onClose={onClose} footer={footer}>
      <div class="review">
        {later.length ? (
          <Warnings
            warnings={[
              ...later.map(
                (change) =>
                  `${nameGeneration(change)} (${change.kind}) followed your change: ${change.summary}.`,
              ),
              ...(isUnconfirmed
                ? ["Your change is not confirmed yet. These changes are kept or rolled back together."]
                : []),
            ]}
          />
        ) : state === "done" ? (
          <Notice tone="ok">
            Topology {topology} was {isGone ? "destroyed" : `applied and is at generation ${generation}`}.
          </Notice>
        ) : (
          <Notice tone="warn">
            Generation {generation} is stored, but {waiting.join(", ") || "a host"} did not finish applying it
            in time. The Overview shows the progress.
          </Notice>
        )}
        <Failure error={history.error} />
        {latest?.confirm_by && (latest.generation === generation || isUnconfirmed) && (
          <Confirmation
            topology={topology}
            generation={latest.generation}
            deadline={latest.confirm_by}
            onConfirmed={onClose}
          />
        )}
      </div>
    </Dialog>
  );
}
