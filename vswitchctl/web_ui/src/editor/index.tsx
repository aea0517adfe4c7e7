/** The views and buttons that change a topology. Their code is loaded when it is first used. */

import { Eye, ListChecks, Plus } from "lucide-preact";
import { useLayoutEffect } from "preact/hooks";
import { Card, Notice, View } from "../components";
import { count } from "../format";
import { listSome } from "../forms/names";
import { adoptable, interfaces, portGroups, topologies } from "../state/inventory";
import { type ObjectRef, route } from "../state/router";
import { isOperator, isTenant } from "../state/session";
import { Confirmation } from "./confirmation";
import { Dismissible } from "./feedback";
import { closeDialog, lazy, openDialog, unseenFailure } from "./open_dialog";
import { RollbackNotices } from "./rollback_notices";
import "./editor.css";

const Editor = lazy(async () => (await import("./editor_view")).Editor);
const History = lazy(async () => (await import("./history_view")).History);
const UndoDialog = lazy(async () => (await import("./review_dialog")).UndoDialog);
const StarterDialog = lazy(async () => (await import("./start_dialogs")).StarterDialog);
const AdoptionDialog = lazy(async () => (await import("./start_dialogs")).AdoptionDialog);
const StartAuditDialog = lazy(async () => (await import("./audit_dialogs")).StartAuditDialog);
const SuggestionsDialog = lazy(async () => (await import("./audit_dialogs")).SuggestionsDialog);

const refusal = (title: string) => (
  <View title={title}>
    <Notice tone="info">This view is not available with the token of a tenant.</Notice>
  </View>
);

export const EditorView = () => (isTenant.value ? refusal("Editor") : <Editor />);
export const HistoryView = () => (isTenant.value ? refusal("History") : <History />);

/** Offer the file of `init` until the site has a network in libvirt, which always has a port group. */
export function StarterButton() {
  if (!isOperator.value || portGroups.data.value?.length !== 0) return null;
  const title = "Create a network for VMs";
  return (
    <button
      class="primary"
      onClick={() => (openDialog.value = <StarterDialog title={title} onClose={closeDialog} />)}
    >
      <Plus size={16} /> {title}
    </button>
  );
}

/** Offer the libvirt networks and Linux bridges of this host whose running VMs no topology has. */
export function AdoptionCard() {
  const candidates = isOperator.value ? adoptable.data.value : undefined;
  if (!candidates?.length) return null;
  return (
    <Card title="Adopt your running VMs">
      {candidates.map((candidate) => {
        const title = `Adopt ${candidate.kind} ${candidate.name}`;
        const dialog = <AdoptionDialog title={title} candidate={candidate} onClose={closeDialog} />;
        return (
          <div class="row" key={title}>
            <button class="primary" onClick={() => (openDialog.value = dialog)}>
              {title}
            </button>
            <span>
              It has {count(candidate.vms.length, "running VM")}: {listSome(candidate.vms)}.
            </span>
          </div>
        );
      })}
    </Card>
  );
}

export function TopologyActions({ object }: { object: ObjectRef }) {
  if (object.kind !== "node" || isTenant.value) return null;
  const nics =
    interfaces.data.value?.filter((nic) => nic.topology === object.topology && nic.node === object.name) ??
    [];
  return (
    <>
      {nics
        .filter((nic) => nic.audit || isOperator.value)
        .map((nic) => {
          const [Icon, label, AuditDialog] = nic.audit
            ? [ListChecks, "Review suggested rules", SuggestionsDialog]
            : [Eye, "Switch audit mode on", StartAuditDialog];
          return (
            <button onClick={() => (openDialog.value = <AuditDialog nic={nic} onClose={closeDialog} />)}>
              <Icon size={16} /> {label}
              {nics.length > 1 && ` (${nic.name.slice(nic.node.length + 1)})`}
            </button>
          );
        })}
    </>
  );
}

/** Show the changes that await confirmation, and the open dialog. The shell puts this above every view. */
export function PendingConfirmations() {
  useLayoutEffect(() => closeDialog, [route.value.view]);
  return (
    <>
      {topologies.data.value?.map(
        ({ name, generation, confirm_by: deadline }) =>
          deadline && (
            <Confirmation key={name} topology={name} generation={generation} deadline={deadline}>
              {isOperator.value && generation > 1 && (
                <button
                  class="small"
                  onClick={() =>
                    (openDialog.value = (
                      <UndoDialog topology={name} generation={generation} onClose={closeDialog} />
                    ))
                  }
                >
                  Undo…
                </button>
              )}
            </Confirmation>
          ),
      )}
      {!isTenant.value && <RollbackNotices />}
      {unseenFailure.value && (
        <Dismissible tone="bad" text={unseenFailure.value} onDismiss={() => (unseenFailure.value = "")} />
      )}
      {openDialog.value}
    </>
  );
}
