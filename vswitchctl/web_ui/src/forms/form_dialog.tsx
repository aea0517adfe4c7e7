/** Shows a form, has the daemon check its edits, and passes them on to the review. */

import { useId, useLayoutEffect, useRef, useState } from "preact/hooks";
import { api, body, hasStatus, messageOf } from "../api/client";
import { Dialog, Loading } from "../components";
import { Failure, useTask, Warnings } from "../editor/feedback";
import { type FileEdit, loadDocument, loadFile } from "../editor/files";
import { InvalidEdits, type Proposal, proposeEdits } from "../editor/proposals";
import { ReviewDialog } from "../editor/review_dialog";
import { parseYaml } from "../editor/yaml_values";
import { asSentence } from "../format";
import { topologies } from "../state/inventory";
import { useQuery } from "../state/resource";
import { navigate } from "../state/router";
import * as catalog from "./catalog";
import { FieldView } from "./field_view";
import { fieldOf, Form, type FormFunction, type Subject } from "./form";

const PRECONDITION_FAILED = 412;

export interface FormRequest {
  title: string;
  /** Without a topology, the form asks for one if the site has several. */
  topology?: string;
  /** The generation that the user has seen. A form that finds its object by a number needs it. */
  generation?: number;
  /** The address of the view that shows the result, if the current one would not. */
  resultView?: string;
  /** Select the form. The forms are passed in, because their code is loaded with this dialog. */
  form(forms: typeof catalog): FormFunction;
}

async function loadSubject(name: string, seenGeneration?: number) {
  const base = await loadFile(name);
  const [{ topology }, seen, users, interfaces] = await Promise.all([
    loadDocument(name, base.generation),
    seenGeneration && seenGeneration !== base.generation ? loadDocument(name, seenGeneration) : undefined,
    body(api.GET("/topologies/{topology}/acls:users", { params: { path: { topology: name } } })),
    body(api.GET("/interfaces")),
  ]);
  const subject: Subject = {
    topology: topology as Subject["topology"], // The client widens the tuples of a reply to arrays.
    seen: (seen?.topology ?? topology) as Subject["topology"],
    users,
    written: parseYaml(base.text),
    interfaces: interfaces.filter((nic) => nic.topology === name),
  };
  return { name, base, subject };
}

function runForm(run: FormFunction, form: Form) {
  try {
    return { form, edits: run(form), refusal: "" };
  } catch (error) {
    return { form: undefined, edits: [] as FileEdit[], refusal: messageOf(error) };
  }
}

export function FormDialog({ title, onClose, resultView, ...request }: FormRequest & { onClose(): void }) {
  const names = request.topology
    ? [request.topology]
    : (topologies.data.peek() ?? []).map(({ name }) => name);
  const [topology, setTopology] = useState(names[0]);
  const [answers, setAnswers] = useState<Record<string, string>>({});
  const [proposal, setProposal] = useState<Proposal>();
  const { data, error, isLoading, reload } = useQuery(
    () => loadSubject(topology, request.generation),
    [topology],
  );
  const loaded = data?.name === topology ? data : undefined;
  const replies = useRef<Record<string, unknown>>({});
  const blank = loaded && new Form(loaded.subject, answers, replies.current);
  const { form, edits = [], refusal } = (blank && runForm(request.form(catalog), blank)) ?? {};
  const lookups = Object.entries(form?.lookups ?? {});
  const lookupKey = JSON.stringify([loaded?.base.generation, lookups]);
  const answered = useQuery(
    async (signal) => {
      const entries = await Promise.all(lookups.map(async ([topic, { load }]) => [topic, await load()]));
      if (!signal.aborted) replies.current = Object.fromEntries(entries);
      return lookupKey;
    },
    [lookupKey],
  );
  const isWaiting = lookups.length > 0 && answered.data !== lookupKey;
  const isApplied = useRef(false);
  const task = useTask();
  const formId = useId();
  const element = useRef<HTMLFormElement>(null);
  const focus = (selector: string) => element.current?.querySelector<HTMLElement>(selector)?.focus();
  useLayoutEffect(() => focus("input, select"), [Boolean(form?.fields.length), proposal]);
  useLayoutEffect(() => focus("[aria-invalid=true]"), [task.error]);

  // A form without fields, such as a deletion, begins with its review.
  if (loaded && form && (proposal || (!form.fields.length && !isWaiting))) {
    return (
      <ReviewDialog
        title={`${title} (topology ${topology})`}
        warnings={form.warnings}
        propose={async () => proposal ?? proposeEdits(loaded.base, edits)}
        onBack={proposal && (() => setProposal(undefined))}
        onApplied={() => (isApplied.current = true)}
        onClose={() => {
          onClose();
          if (isApplied.current && resultView) navigate(resultView);
        }}
      />
    );
  }

  const fields = form?.fields ?? [];
  const findings = task.error instanceof InvalidEdits ? task.error.findings : [];
  const errors = Map.groupBy(findings, (finding) => fieldOf(fields, finding)?.id);
  const errorsOf = (id?: string) =>
    errors.get(id)?.map(({ message, remedy }) => asSentence(remedy ? `${message}; ${remedy}` : message)) ??
    [];
  const isComplete = edits.length > 0 && !isWaiting && !fields.some((field) => field.error);

  /** Load a topology that someone else has changed. The answers stay, and the form runs again on the new data. */
  function catchUp(cause: unknown): never {
    if (!hasStatus(cause, PRECONDITION_FAILED)) throw cause;
    reload();
    throw new Error(
      `Topology ${topology} was changed while this form was open. Check your entries, and preview the changes again.`,
    );
  }

  function submit(event: Event) {
    event.preventDefault();
    if (loaded) void task.run(() => proposeEdits(loaded.base, edits).then(setProposal, catchUp));
  }

  const footer = (
    <>
      <button onClick={onClose}>Cancel</button>
      <button class="primary" form={formId} disabled={!isComplete || isLoading || task.isBusy}>
        {task.isBusy ? "Checking …" : "Preview the changes"}
      </button>
    </>
  );
  const failure =
    error || refusal || answered.error || (findings.length ? errorsOf().join("\n") : task.error);
  return (
    <Dialog title={title} onClose={onClose} footer={footer}>
      <form id={formId} ref={element} class="change-form" onSubmit={submit}>
        {form?.introduction && <p>{form.introduction}</p>}
        {names.length > 1 && (
          <FieldView
            field={{
              id: "topology",
              label: "Topology",
              control: "select",
              choices: names.map((value) => ({ value, label: value })),
              value: topology,
            }}
            errors={[]}
            onAnswer={(name) => {
              setTopology(name);
              setAnswers({});
            }}
          />
        )}
        {!loaded && !error && <Loading />}
        {fields.map((field) => (
          <FieldView
            key={field.id}
            field={field}
            errors={field.error ? [field.error] : errorsOf(field.id)}
            onAnswer={(value) => setAnswers((earlier) => ({ ...earlier, [field.id]: value }))}
          />
        ))}
        <Warnings warnings={form?.warnings ?? []} />
        {!!failure && (
          <div key={messageOf(failure)} ref={reveal}>
            <Failure error={failure} />
          </div>
        )}
      </form>
    </Dialog>
  );
}

function reveal(element: Element | null): void {
  element?.scrollIntoView({ block: "nearest" });
}
