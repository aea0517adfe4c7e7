/** Plan a change, and carry it out only if the topology is still as the user has seen it. */

import { api, ApiError, body, type Schemas } from "../api/client";
import { asSentence } from "../format";
import { clockOffset, isOperator } from "../state/session";
import type { Draft } from "./drafts";
import {
  type AppliedFile,
  checkText,
  editFile,
  encodeText,
  type FileEdit,
  type Finding,
  loadDocument,
  loadFile,
  loadHistory,
  type TextFile,
} from "./files";

/** The seconds to wait for the hosts: more than STP's default 30, and less than every confirmation timer. */
const APPLY_TIMEOUT = 35;
const MAX_LISTED_ERRORS = 10;
const MAX_NEWER_FILES = 3;

/** A harm that the user must tick before the change can be applied. */
export interface Harm {
  label: string;
  texts: string[];
}

export interface Proposal {
  plan: Schemas["PlanView"];
  before?: AppliedFile;
  after?: TextFile;
  /** Whether the daemon has written the whole text, which the user therefore need not read. */
  isGenerated?: boolean;
  warnings: string[];
  harms?: Harm[];
  /** The notes about declarations of the new text that have no effect. */
  notes?: Finding[];
  /** Whether the change needs a timer, because an earlier one still runs or has run out for the same text. */
  needsTimer?: boolean;
  /** The generation to restore. A rollback has no confirmation timer. */
  rollbackTo?: number;
  /** Store the change. With `confirm`, the change is rolled back after that number of seconds. */
  commit(confirm?: number): Promise<Schemas["OperationView"]>;
}

type TopologyDocument = Awaited<ReturnType<typeof loadDocument>>;

/** Return the options of a request whose body is a document, or its text if that is a YAML file. */
function asBody(document: TopologyDocument, file?: TextFile) {
  const isYaml = file && !/\.(json|graphml)$/i.test(file.file);
  return {
    isYaml,
    headers: { "Content-Type": `application/${isYaml ? "yaml" : "json"}` },
    body: document,
    bodySerializer: () => (isYaml ? encodeText(file) : JSON.stringify(document)),
  };
}

function planDocument(document: TopologyDocument, file?: TextFile) {
  const params = { query: { impact: true, file: file?.file, edited: file !== undefined } };
  return body(api.POST("/topologies:plan", { params, ...asBody(document, file) })) as Promise<
    Schemas["PlanView"]
  >;
}

const precondition = (generation: number) =>
  generation ? { "If-Match": `"${generation}"` } : { "If-None-Match": "*" };

const isNote = ({ severity }: Finding) => severity === "note";

const describeFinding = ({ line, message, remedy }: Finding) =>
  `Line ${line}: ${message}${remedy && `; ${remedy}`}`;

function refuseIfChanged(base: AppliedFile, current: AppliedFile | undefined) {
  if (current?.generation === base.generation) return;
  throw new Error(
    `Topology ${base.topology} was ${current ? "changed" : "destroyed"} after you started this change. ` +
      "Nothing was applied. Close this dialog, and check the current topology.",
  );
}

/** Group the warnings that need consent by their code. Each value accepts those warnings and no others. */
function listHarms(plan: Schemas["PlanView"]) {
  const harmful = plan.warnings
    .map((text, index) => ({ text, ...plan.warning_details?.[index] }))
    .filter(({ consent }) => consent);
  return [...Map.groupBy(harmful, ({ code }) => code)].map(([code, warnings]) => ({
    label: `Accept this harm (${code})`,
    texts: warnings.map(({ text }) => text),
    value: `${code}:${warnings.map(({ consent }) => consent?.split(":")[1]).join(".")}`,
  }));
}

/** The daemon's refusal names an option of the command line, so say what to do here instead. */
function explainNewHarm(error: unknown): never {
  const harms = error instanceof ApiError ? error.findings.filter(({ consent }) => consent) : [];
  if (!harms.length) throw error;
  const texts = harms.map(({ message }) => asSentence(String(message)));
  const reason = "Nothing was applied, because the change now has a harm that this review did not show.";
  throw new Error([reason, ...texts, "Close this dialog, and review the change again."].join("\n"));
}

/** Plan a new text. `base` is the applied file from which the text was derived. */
export async function proposeText(after: TextFile, base?: AppliedFile): Promise<Proposal> {
  const { document, findings } = await checkText(after);
  const ofSeverity = (severity: string) => findings.filter((finding) => finding.severity === severity);
  if (!document) {
    const errors = ofSeverity("error").slice(0, MAX_LISTED_ERRORS).map(describeFinding);
    throw new Error(["The file has errors.", ...errors].join("\n"));
  }
  const plan = await planDocument(document, after);
  const name = plan.topology;
  const before = plan.generation ? await loadFile(name) : undefined;
  const accepted = new Set(plan.accepted_warnings?.map(identify));
  const shown = new Set(plan.warning_details?.map(identify));
  const warnings = ofSeverity("warning")
    .filter((finding) => !accepted.has(identify(finding)) || shown.has(identify(finding)))
    .map(describeFinding);
  if (base?.topology === name) refuseIfChanged(base, before);
  else if (before) warnings.push(`Topology ${name} exists already, and this file would replace it.`);
  if (base && base.topology !== name)
    warnings.push(`The file describes topology ${name}. Topology ${base.topology} stays as it is.`);
  const unconfirmed = before ? await describeUnconfirmed(name) : [];
  if (unconfirmed.length)
    warnings.push(
      ...unconfirmed,
      "All unconfirmed changes, including this one, are kept or rolled back together.",
    );
  const { isYaml, headers, ...content } = asBody(document, after);
  if (!isYaml) warnings.push("Only YAML files are stored with their text, so this file's comments are not.");

  const harms = listHarms(plan);

  async function commit(confirm?: number) {
    const current = before && (await loadFile(name));
    if (current && current.generation !== before.generation && current.text === after.text)
      throw new Error(
        `This change is already stored as generation ${current.generation}. ` +
          "Close this dialog, and keep the change if its timer runs.",
      );
    if (before) refuseIfChanged(before, current);
    const params = {
      path: { name },
      query: {
        wait: APPLY_TIMEOUT,
        confirm,
        file: after.file,
        edited: true,
        accept: harms.map(({ value }) => value),
      },
    };
    const conditional = { ...headers, ...precondition(plan.generation) };
    return body(api.PUT("/topologies/{name}", { params, headers: conditional, ...content })).catch(
      explainNewHarm,
    );
  }
  return {
    plan,
    before,
    after: isYaml ? after : undefined,
    warnings,
    harms,
    notes: findings.filter(isNote),
    needsTimer: unconfirmed.length > 0,
    commit,
  };
}

/** Plan the text of the editor. */
export async function proposeDraft(draft: Draft): Promise<Proposal> {
  const proposal = await (draft.isOwnFile ? proposeOwnFile : proposeText)(draft, draft.base);
  return draft.timedOut ? withTimer(proposal, draft.timedOut) : proposal;
}

/** A change that has timed out may lock the user out again. */
function withTimer(proposal: Proposal, generation: number): Proposal {
  const warning = `Generation ${generation} was not confirmed in time, so it comes back only with a timer.`;
  return { ...proposal, warnings: [warning, ...proposal.warnings], needsTimer: true };
}

/** Plan a file from the user's computer, and name the changes of others that it would undo. */
async function proposeOwnFile(after: Draft, base?: AppliedFile): Promise<Proposal> {
  const proposal = await proposeText(after, base);
  const describe = (needsOverwrite: boolean) =>
    (proposal.plan.undone ?? [])
      .filter((change) => !!change.needs_overwrite === needsOverwrite)
      .map((change) => `${nameGeneration(change)} would be undone: ${change.summary}.`);
  const texts = describe(true);
  if (texts.length) proposal.harms?.push({ label: "Undo these changes", texts });
  const newer =
    proposal.before?.text === after.text ? [] : await describeNewerFiles(proposal.plan, after.savedAt);
  return { ...proposal, warnings: [...describe(false), ...newer, ...proposal.warnings] };
}

/** Name the files that were applied after the user's own was saved. The daemon knows no file's age. */
async function describeNewerFiles(plan: Proposal["plan"], savedAt = Infinity): Promise<string[]> {
  const history = plan.generation ? await loadHistory(plan.topology) : [];
  return history
    .filter(({ from_file, time }) => from_file && time && Date.parse(time) > savedAt + clockOffset.value)
    .slice(-MAX_NEWER_FILES)
    .map(
      (change) => `${nameGeneration(change)} is newer than your file, and may be undone: ${change.summary}.`,
    );
}

export async function proposeStarter({
  checks = [],
  ...file
}: TextFile & { checks?: string[] }): Promise<Proposal> {
  const proposal = await proposeText(file);
  return { ...proposal, isGenerated: true, warnings: [...proposal.warnings, ...checks] };
}

/** The errors that the edits of a form would leave in the file. */
export class InvalidEdits extends Error {
  constructor(readonly findings: Finding[]) {
    const lines = findings
      .slice(0, MAX_LISTED_ERRORS)
      .map(({ path, message, remedy }) => `${path}: ${message}${remedy && `; ${remedy}`}`);
    super(["The change is not possible, because it would leave errors in the file.", ...lines].join("\n"));
  }
}

/** Plan the edits of a form. Their paths and positions refer to `base`. */
export async function proposeEdits(base: AppliedFile, edits: FileEdit[]): Promise<Proposal> {
  const { before, after, findings } = await editFile(base, edits);
  const errors = findings.filter(({ severity }) => severity === "error");
  if (errors.length) throw new InvalidEdits(errors);
  const proposal = await proposeText(after, before);
  proposal.warnings.push(...(await newNotes(before, proposal.notes)).map(describeFinding));
  return proposal;
}

/** Return a key that is the same for two reports of one problem, even if its line has moved. */
function identify({ concern, message }: Pick<Finding, "concern" | "message">): string {
  return JSON.stringify(concern ?? message);
}

/** Return the notes that the text `before` does not have, such as one about a rule that is now hidden. */
async function newNotes(before: TextFile, notes: Finding[] = []): Promise<Finding[]> {
  if (!notes.length) return [];
  const known = new Set((await checkText(before)).findings.map(identify));
  return notes.filter((note) => !known.has(identify(note)));
}

/** Return the last confirmed generation while a timer runs. It is 0 if no generation was ever confirmed. */
async function lastConfirmed(topology: string): Promise<number | undefined> {
  return (await loadHistory(topology)).at(-1)?.rolls_back_to ?? undefined;
}

/** Name a generation and its author, as in "Generation 5 by token helpdesk". */
export const nameGeneration = ({ generation, by }: { generation: number; by?: string }) =>
  `Generation ${generation}${by && ` by ${by}`}`;

/** Return a sentence for each change that the running timer would roll back. */
async function describeUnconfirmed(topology: string): Promise<string[]> {
  const history = await loadHistory(topology);
  const confirmed = history.at(-1)?.rolls_back_to ?? Infinity;
  return history
    .filter(({ generation }) => generation > confirmed)
    .map((change) => `${nameGeneration(change)} is not confirmed yet: ${change.summary}.`);
}

/** Plan the undo of the last change. It also undoes earlier unconfirmed changes, as their timer would. */
export async function proposeUndo(topology: string, generation: number): Promise<Proposal> {
  const confirmed = await lastConfirmed(topology);
  const target = confirmed ?? generation - 1;
  if (!target)
    throw new Error(
      `Topology ${topology} was never confirmed, and an undo would make it permanent. ` +
        "Let the timer destroy it, or keep the change first.",
    );
  const wasAbsent = (await loadHistory(topology)).some(
    (one) => one.generation === target && one.kind === "destroy",
  );
  const proposal = await (wasAbsent ? proposeDestroy : proposeRollback)(topology, target);
  if (proposal.plan.generation !== generation)
    throw new Error(
      `Generation ${generation} is no longer the last change of topology ${topology}. Open History.`,
    );
  if (target < generation - 1)
    proposal.warnings.push(
      ...(await describeUnconfirmed(topology)),
      `No change after generation ${target} is confirmed, so all of them are undone.`,
    );
  async function commit(confirm?: number) {
    if ((await lastConfirmed(topology)) === confirmed) return proposal.commit(confirm);
    throw new Error("Someone has confirmed the change in the meantime, so nothing was undone. Open History.");
  }
  return { ...proposal, commit };
}

async function proposeDestroy(name: string, generation: number): Promise<Proposal> {
  const path = { name };
  const plan = (await body(
    api.POST("/topologies/{name}:plan-destroy", { params: { path } }),
  )) as Proposal["plan"];
  const request = {
    params: { path, query: { wait: APPLY_TIMEOUT } },
    headers: precondition(plan.generation),
  };
  const warnings = [`Topology ${name} did not exist in generation ${generation}, so it is destroyed again.`];
  return {
    plan,
    warnings,
    rollbackTo: generation,
    commit: () => body(api.DELETE("/topologies/{name}", request)),
  };
}

/** Return the text of an earlier generation as an edit of the current one. */
export async function draftOfGeneration(topology: string, generation: number): Promise<Draft> {
  const history = await loadHistory(topology);
  const base = history.some(({ current }) => current) ? await loadFile(topology) : undefined;
  const hasTimedOut = history.some((change) => change.generation === generation && change.timed_out);
  return { ...(await loadFile(topology, generation)), base, timedOut: hasTimedOut ? generation : undefined };
}

export async function proposeRollback(topology: string, generation: number): Promise<Proposal> {
  const history = await loadHistory(topology);
  if (isOperator.value && history.some((change) => change.generation === generation && change.timed_out))
    return proposeDraft(await draftOfGeneration(topology, generation));
  const plan = await planDocument(await loadDocument(topology, generation));
  const [before, after] = isOperator.value
    ? await Promise.all([plan.generation ? loadFile(topology) : undefined, loadFile(topology, generation)])
    : [];
  const params = { path: { topology }, query: { generation, wait: APPLY_TIMEOUT } };
  const commit = () =>
    body(api.POST("/topologies/{topology}:rollback", { params, headers: precondition(plan.generation) }));
  const confirmed = history.at(-1)?.rolls_back_to ?? generation;
  const warnings: string[] = [];
  if (generation > confirmed)
    warnings.push(
      `Generation ${generation} was never confirmed. The rollback stops the timer, and so makes it permanent.`,
    );
  return { plan, before, after, warnings, rollbackTo: generation, commit };
}
