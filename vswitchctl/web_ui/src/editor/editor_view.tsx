/** The Editor view: the text of a topology file, its errors, and the way to the plan and the apply. */

import { Download, FolderOpen } from "lucide-preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { api, body } from "../api/client";
import { saveFile, sleep } from "../api/streams";
import { Badge, Loading, Notice, View } from "../components";
import { count } from "../format";
import { topologies } from "../state/inventory";
import { revision, useQuery } from "../state/resource";
import { href, navigate, route } from "../state/router";
import { CodeEditor } from "./code_editor";
import type { JsonSchema } from "./completion";
import { type Draft, drafts, setDraft, storageError } from "./drafts";
import { Failure, useTask } from "./feedback";
import {
  type AppliedFile,
  baseName,
  checkText,
  encodeText,
  type Finding,
  loadFile,
  loadStarter,
  readLocalFile,
} from "./files";
import { CONFLICT_MARKER, mergeTexts } from "./merge";
import { proposeDraft } from "./proposals";
import { ReviewDialog } from "./review_dialog";
import { followLine } from "./text_changes";
import { readName } from "./yaml_values";

const CHECK_DELAY_MS = 500;
const MAX_LISTED_FINDINGS = 200;

/** The name of a new topology in the address. No real topology can have this name. */
const NEW_TOPOLOGY = "~new";

const withMark = (name: string, label: string) => (drafts.value.has(name) ? `${label} (edited)` : label);

export function Editor() {
  const all = topologies.data.value;
  const requested = route.value.parts[0];
  const firstName = useRef("");
  if (!all)
    return (
      <View title="Editor">
        {topologies.error.value ? <Failure error={topologies.error.value} /> : <Loading />}
      </View>
    );
  firstName.current ||= [...drafts.value.keys()][0] ?? all[0]?.name ?? NEW_TOPOLOGY;
  const name = requested || firstName.current;
  return (
    <TopologyEditor key={name} name={name} generation={all.find((view) => view.name === name)?.generation} />
  );
}

function TopologyEditor({ name, generation }: { name: string; generation: number | undefined }) {
  const query = useQuery(async () => (generation ? loadFile(name) : undefined), [generation]);
  useEffect(() => void (query.error && query.reload()), [revision.value]);
  const applied = generation ? query.data : undefined;
  const isNew = name === NEW_TOPOLOGY;
  const starter = useQuery(async () => (isNew ? loadStarter() : undefined), []);
  const draft = drafts.value.get(name);
  const shown: Draft | undefined = draft ?? starter.data ?? (applied && { ...applied, base: applied });
  const [reviewed, setReviewed] = useState<Draft>();
  const appliedName = useRef(name);
  const fileInput = useRef<HTMLInputElement>(null);
  const task = useTask();
  const hasOldBase =
    draft?.base && (!generation || (applied && draft.base.generation !== applied.generation));
  // A text that the user has renamed leaves this topology as it is.
  const isOutdated = hasOldBase && (readName(draft.text) ?? name) === name;
  // The reply to an apply can get lost, so a draft also ends when its text turns out to be stored.
  useEffect(() => {
    if (isOutdated && draft.text === applied?.text) setDraft(name, undefined);
  }, [applied]);
  const names = new Set([...(topologies.data.value ?? []).map((view) => view.name), ...drafts.value.keys()]);
  names.delete(NEW_TOPOLOGY);

  async function openFile(input: HTMLInputElement) {
    const file = input.files?.[0];
    input.value = ""; // Otherwise, choosing the same file again would cause no event.
    if (!file) return;
    const opened = await readLocalFile(file);
    const described = (await checkText(opened)).document?.topology.name ?? readName(opened.text) ?? name;
    const exists = topologies.data.value?.some((view) => view.name === described);
    const owner = exists ? described : NEW_TOPOLOGY;
    if (drafts.value.has(owner) && !confirm(`Replace your edits with the file ${file.name}?`)) return;
    const base = exists ? await loadFile(owner) : undefined;
    setDraft(owner, { ...opened, base, isOwnFile: true, savedAt: file.lastModified });
    navigate(href(["edit", owner]));
  }
  function finishApply(topology: string) {
    appliedName.current = topology;
    if (drafts.value.get(name) === reviewed) setDraft(name, undefined);
  }
  function closeReview() {
    setReviewed(undefined);
    if (appliedName.current === name) query.reload();
    else navigate(href(["edit", appliedName.current]));
  }
  const actions = (
    <>
      <select
        aria-label="Topology"
        value={name}
        onChange={(event) => navigate(href(["edit", event.currentTarget.value]))}
      >
        {[...names].map((other) => (
          <option value={other}>{withMark(other, other)}</option>
        ))}
        <option value={NEW_TOPOLOGY}>{withMark(NEW_TOPOLOGY, "New topology")}</option>
      </select>
      <input
        hidden
        ref={fileInput}
        type="file"
        accept=".yaml,.yml,.json,.graphml"
        onChange={(event) => task.run(() => openFile(event.currentTarget))}
      />
      <button onClick={() => fileInput.current?.click()}>
        <FolderOpen size={16} /> Open
      </button>
      <button
        disabled={!shown}
        onClick={() => shown && saveFile(baseName(shown.file), new Blob([encodeText(shown)]))}
      >
        <Download size={16} /> Download
      </button>
      <button
        class="primary"
        disabled={!shown || !!isOutdated || task.isBusy}
        onClick={() => setReviewed(shown)}
      >
        Preview the changes
      </button>
    </>
  );
  return (
    <View fill title="Editor" actions={actions}>
      <Failure error={task.error || query.error || starter.error} />
      {draft && storageError.value && (
        <Notice tone="warn">A reload would lose your edits, so download them: {storageError.value}</Notice>
      )}
      {isOutdated && !reviewed && <Conflict name={name} draft={draft} applied={applied} />}
      {draft && CONFLICT_MARKER.test(draft.text) && (
        <Notice tone="warn">
          Your edits conflict with the applied change. Each conflict begins with the line “{"<<<<<<<"} yours”,
          and has both versions. Keep what you want of them, and delete the three lines with markers.
        </Notice>
      )}
      {applied && !applied.original && shown?.file === applied.file && (
        <Notice tone="info">
          This text is regenerated from the stored topology, and has no comments. {applied.reason}
        </Notice>
      )}
      {!!applied?.standalone_nodes.length && (
        <Notice tone="info">
          This file omits {count(applied.standalone_nodes.length, "node")} that 'node set' has added. Applying
          the file keeps such nodes.
        </Notice>
      )}
      {shown && <Workspace name={name} shown={shown} applied={applied} />}
      {!shown && !generation && !isNew && <Notice tone="warn">Topology {name} does not exist.</Notice>}
      {!shown && !!generation && !query.error && <Loading />}
      {reviewed && (
        <ReviewDialog
          title="Review the changes"
          propose={() => proposeDraft(reviewed)}
          onApplied={finishApply}
          onClose={closeReview}
        />
      )}
    </View>
  );
}

function Conflict({
  name,
  draft,
  applied,
}: {
  name: string;
  draft: Draft;
  applied: AppliedFile | undefined;
}) {
  const merge = (base: AppliedFile) =>
    setDraft(name, { ...draft, text: mergeTexts(draft.base?.text ?? "", draft.text, base.text), base });
  return (
    <Notice tone="warn">
      <div class="row notice-actions">
        <span>
          Topology {name} was {applied ? "changed" : "destroyed"} while you were editing. Applying your text
          would undo that change.
        </span>
        {applied && (
          <button class="small" onClick={() => merge(applied)}>
            Merge both changes
          </button>
        )}
        <button class="small" onClick={() => setDraft(name, { ...draft, base: applied })}>
          Keep my text
        </button>
      </div>
    </Notice>
  );
}

function Workspace({
  name,
  shown,
  applied,
}: {
  name: string;
  shown: Draft;
  applied: AppliedFile | undefined;
}) {
  const { file, text } = shown;
  const [target, setTarget] = useState<{ line: number }>();
  const schema = useQuery((signal) => body(api.GET("/topologies:schema", { signal })), []);
  const check = useQuery(
    async (signal) => {
      await sleep(CHECK_DELAY_MS);
      return { text, findings: (await checkText(shown, signal)).findings };
    },
    [file, text],
  );
  useEffect(() => {
    for (const request of [check, schema]) if (request.error) request.reload();
  }, [revision.value]);
  const findings = check.data?.text === text ? check.data.findings : undefined;
  const errors = findings?.filter((finding) => finding.severity === "error").length;

  const { query } = route.value;
  const citedFile = query.get("file");
  const citedLine = Number(query.get("line"));
  const hasMovedLines = Object.keys(applied?.lines ?? {}).length > 0;
  const isShownFile = !citedFile || (applied?.original && !hasMovedLines && citedFile === applied.file);
  const line = isShownFile ? citedLine : applied?.lines?.[`${citedFile}:${citedLine}`];
  useEffect(() => {
    if (line) setTarget({ line: citedFile && applied ? followLine(line, applied.text, text) : line });
  }, [line, citedFile]);

  return (
    <>
      {applied && citedLine > 0 && !line && (
        <Notice tone="info">
          The line {citedFile}:{citedLine} is not part of this text.
        </Notice>
      )}
      <Failure error={check.error || schema.error} />
      <div class="workspace">
        <div class="workspace-bar">
          <b class="mono" title={file}>
            {baseName(file)}
          </b>
          {shown.base && <span class="soft">generation {shown.base.generation}</span>}
          {drafts.value.has(name) && (
            <>
              <Badge tone="warn">not applied</Badge>
              <button
                class="small"
                onClick={() => confirm("Discard your edits?") && setDraft(name, undefined)}
              >
                Discard the edits
              </button>
            </>
          )}
        </div>
        <CodeEditor
          text={text}
          schema={schema.data as JsonSchema | undefined}
          findings={findings}
          target={target}
          onChange={(edited) => setDraft(name, { ...shown, text: edited })}
          onLineClick={(clicked) =>
            navigate(href(["edit", name], { line: String(clicked) }), { replace: true })
          }
        />
        <Findings
          findings={check.data?.findings ?? []}
          onSelect={(selected) => setTarget({ line: selected })}
        />
        <div class="workspace-bar">
          <span role="status">
            {findings ? (
              <Badge tone={errors ? "bad" : "ok"}>{errors ? count(errors, "error") : "No errors"}</Badge>
            ) : (
              <Badge tone="neutral">Not checked yet</Badge>
            )}
          </span>
          <span class="soft workspace-keys">
            Ctrl+Space completes. Ctrl+F searches. Esc and then Tab leaves the editor.
          </span>
        </div>
      </div>
    </>
  );
}

function toneOfSeverity(severity: string) {
  if (severity === "error") return "bad";
  return severity === "warning" ? "warn" : "neutral";
}

function Findings({ findings, onSelect }: { findings: Finding[]; onSelect(line: number): void }) {
  if (!findings.length) return null;
  return (
    <ul class="editor-findings" aria-label="Errors and warnings">
      {findings.slice(0, MAX_LISTED_FINDINGS).map(({ severity, line, message, remedy }) => (
        <li>
          <button onClick={() => onSelect(line)}>
            <Badge tone={toneOfSeverity(severity)}>{severity}</Badge> {line > 0 && <b>Line {line}: </b>}
            {message}
            {remedy && <span class="soft">; {remedy}</span>}
          </button>
        </li>
      ))}
      {findings.length > MAX_LISTED_FINDINGS && (
        <li class="soft">Only the first {MAX_LISTED_FINDINGS} messages are listed.</li>
      )}
    </ul>
  );
}
