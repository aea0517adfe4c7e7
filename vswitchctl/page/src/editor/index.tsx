/** The views and buttons that change a topology. Their code is loaded when it is first used. */

import { signal } from "@preact/signals";
import { Eye, ListChecks, Pencil } from "lucide-preact";
import type { ComponentType, VNode } from "preact";
import { useLayoutEffect } from "preact/hooks";
import { Notice, View } from "../components";
import { interfaces, topologies } from "../state/inventory";
import { useQuery } from "../state/resource";
import { type ObjectRef, route } from "../state/router";
import { isOperator, isTenant } from "../state/session";
import { Confirmation } from "./confirmation";
import { Failure } from "./feedback";
import type { RuleRef } from "./rule_dialog";
import "./editor.css";

function lazy<Props extends object>(load: () => Promise<ComponentType<Props>>) {
  return (props: Props) => {
    const { data, error } = useQuery(async () => ({ Component: await load() }), []);
    return data ? <data.Component {...props} /> : <Failure error={error} />;
  };
}

const Editor = lazy(async () => (await import("./editor_view")).Editor);
const History = lazy(async () => (await import("./history_view")).History);
const RuleDialog = lazy(async () => (await import("./rule_dialog")).RuleDialog);
const StartAuditDialog = lazy(async () => (await import("./audit_dialogs")).StartAuditDialog);
const SuggestionsDialog = lazy(async () => (await import("./audit_dialogs")).SuggestionsDialog);

/** The open dialog. It is not a child of its button, because a live table may remove the button's row. */
const dialog = signal<VNode | null>(null);

function closeDialog() {
  dialog.value = null;
}

const refusal = (title: string) => (
  <View title={title}>
    <Notice tone="info">This view is not available with the token of a tenant.</Notice>
  </View>
);

export const EditorView = () => (isTenant.value ? refusal("Editor") : <Editor />);
export const HistoryView = () => (isTenant.value ? refusal("History") : <History />);

export function EditRuleButton(rule: RuleRef) {
  if (!isOperator.value) return null;
  function open(event: Event) {
    event.stopPropagation();
    dialog.value = <RuleDialog {...rule} onClose={closeDialog} />;
  }
  return (
    <button class="small" aria-label={`Change rule ${rule.rule} of ACL ${rule.acl}`} onClick={open}>
      <Pencil size={13} /> Change
    </button>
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
            <button onClick={() => (dialog.value = <AuditDialog nic={nic} onClose={closeDialog} />)}>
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
          deadline && <Confirmation key={name} topology={name} generation={generation} deadline={deadline} />,
      )}
      {dialog.value}
    </>
  );
}
