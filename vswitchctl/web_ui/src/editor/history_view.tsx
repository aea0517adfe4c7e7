/** The History view: who changed what and when, the diff of each change, and the rollback. */

import { Undo2 } from "lucide-preact";
import { useState } from "preact/hooks";
import { api, body, type Schemas } from "../api/client";
import { saveFile } from "../api/streams";
import { Badge, Dialog, Loading, Notice, Table, View } from "../components";
import { formatTime } from "../format";
import { revision, useQuery } from "../state/resource";
import { href, navigate } from "../state/router";
import { isOperator } from "../state/session";
import { DiffView } from "./diff_view";
import { drafts, setDraft } from "./drafts";
import { Failure, useTask } from "./feedback";
import { baseName, encodeText, loadFile, loadHistory } from "./files";
import { closeDialog, openDialog } from "./open_dialog";
import { draftOfGeneration, proposeRollback } from "./proposals";
import { ReviewDialog, UndoDialog } from "./review_dialog";

const MAX_CHANGES = 1000;

type Change = Schemas["GenerationView"];

async function loadChanges(signal: AbortSignal) {
  const changes = await body(
    api.GET("/topologies:history", { params: { query: { latest: MAX_CHANGES } }, signal }),
  );
  const time = (change: Change) => (change.time ? Date.parse(change.time) : 0);
  return changes.sort((a, b) => time(b) - time(a) || b.generation - a.generation);
}

export function History() {
  const { data: changes, error } = useQuery(loadChanges, [revision.value]);
  const [shown, setShown] = useState<Change>();
  const [target, setTarget] = useState<Change>();

  function actions(change: Change) {
    if (change.kind === "destroy") {
      return (
        <button class="small" onClick={() => setTarget({ ...change, generation: change.generation - 1 })}>
          Restore…
        </button>
      );
    }
    return (
      <span class="history-actions">
        {isOperator.value && (
          <button class="small" onClick={() => setShown(change)}>
            Diff
          </button>
        )}
        {!change.current && (
          <button class="small" onClick={() => setTarget(change)}>
            Roll back…
          </button>
        )}
      </span>
    );
  }
  const last = changes?.[0];
  const undo = isOperator.value && last && last.generation > 1 && last.kind !== "destroy" && (
    <button onClick={() => (openDialog.value = <UndoDialog {...last} onClose={closeDialog} />)}>
      <Undo2 /> Undo the last change
    </button>
  );
  return (
    <View fill title="History" subtitle="The last 50 changes of each topology" actions={undo}>
      <Failure error={error} />
      <Table
        fill
        label="History"
        rows={changes}
        rowKey={(change) => `${change.topology}/${change.generation}`}
        empty="No topology has been applied yet."
        columns={[
          { title: "Topology", value: (change) => change.topology },
          { title: "Generation", value: (change) => change.generation, render: generationCell, width: 1.4 },
          {
            title: "Change",
            value: ({ kind, summary, by_timer }) =>
              kind === "rollback" && !by_timer ? `rollback ${summary}` : summary,
            width: 3,
            wraps: true,
            onPhone: "leads",
          },
          {
            title: "Time",
            value: (change) => change.time ?? "",
            render: ({ time }) => time && formatTime(time),
            width: 1.5,
          },
          { title: "By", value: ({ by, host }) => [by, host].filter(Boolean).join(" on "), width: 1.3 },
          { title: "", value: () => "", render: actions, width: 1.7 },
        ]}
      />
      {shown && <ChangeDialog change={shown} onClose={() => setShown(undefined)} />}
      {target && (
        <ReviewDialog
          title={`Roll back topology ${target.topology}`}
          propose={() => proposeRollback(target.topology, target.generation)}
          onClose={() => setTarget(undefined)}
        />
      )}
    </View>
  );
}

function generationCell({ generation, kind, current, timed_out, confirm_by: deadline }: Change) {
  return (
    <>
      {generation} {kind === "destroy" && <Badge tone="neutral">destroyed</Badge>}
      {timed_out && <Badge tone="warn">timed out</Badge>}
      {current && <Badge tone={deadline ? "warn" : "info"}>{deadline ? "unconfirmed" : "current"}</Badge>}
    </>
  );
}

function ChangeDialog({ change: { topology, generation }, onClose }: { change: Change; onClose(): void }) {
  const { data, error } = useQuery(async () => {
    const history = await loadHistory(topology);
    const previous = history.findLast((entry) => entry.generation < generation);
    const hasText = previous && previous.kind !== "destroy";
    return Promise.all([
      hasText ? loadFile(topology, previous.generation) : undefined,
      loadFile(topology, generation),
    ]);
  }, []);
  const [before, after] = data ?? [];
  const task = useTask();

  async function edit() {
    if (drafts.value.has(topology) && !confirm(`Replace your edits with generation ${generation}?`)) return;
    setDraft(topology, await draftOfGeneration(topology, generation));
    navigate(href(["edit", topology]));
  }
  const footer = after && (
    <>
      <button onClick={() => saveFile(baseName(after.file), new Blob([encodeText(after)]))}>
        Download this generation
      </button>
      <button onClick={() => task.run(edit)}>Open in the editor</button>
    </>
  );
  return (
    <Dialog wide title={`Generation ${generation} of topology ${topology}`} onClose={onClose} footer={footer}>
      <div class="review">
        <Failure error={error || task.error} />
        {data?.map(
          (file) =>
            file?.original === false && (
              <Notice tone="info">
                The text of generation {file.generation} is regenerated. {file.reason}
              </Notice>
            ),
        )}
        {after ? (
          <DiffView file={baseName(after.file)} before={before?.text ?? ""} after={after.text} />
        ) : (
          !error && <Loading />
        )}
      </div>
    </Dialog>
  );
}
