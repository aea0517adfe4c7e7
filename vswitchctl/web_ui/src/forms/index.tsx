/** The buttons that open forms. Only operators see them. */

import { type LucideIcon, Pencil, Plus, ShieldCheck, Trash2 } from "lucide-preact";
import type { ComponentChildren } from "preact";
import type { Column } from "../components";
import { closeDialog, lazy, openDialog } from "../editor/open_dialog";
import { topologies } from "../state/inventory";
import { isOperator } from "../state/session";
import type { BlockedPacket } from "./allow";
import type { FormRequest } from "./form_dialog";
import "./forms.css";

export type { BlockedPacket };

const FormDialog = lazy(async () => (await import("./form_dialog")).FormDialog);

interface ButtonProps extends FormRequest {
  icon: LucideIcon;
  /** The text of the button. A button without a text has the title of its form as a tooltip. */
  label?: string;
  class?: string;
}

export function FormButton({ icon: Icon, label, class: classes = "", ...request }: ButtonProps) {
  if (!isOperator.value || !(request.topology || topologies.data.value?.length)) return null;
  const tooltip = label ? undefined : request.title;
  return (
    <button
      class={label ? classes : "quiet small"}
      aria-label={tooltip}
      title={tooltip}
      onClick={() => (openDialog.value = <FormDialog {...request} onClose={closeDialog} />)}
    >
      <Icon size={classes.includes("small") || !label ? 14 : 16} />
      {label}
    </button>
  );
}

export function AddButton({ noun, ...props }: Omit<FormRequest, "title"> & { noun: string; class?: string }) {
  return <FormButton icon={Plus} label={`Add ${noun}`} title={`Add ${noun}`} {...props} />;
}

interface EntryProps {
  /** The object, such as "network web". */
  noun: string;
  topology: string;
  generation?: number;
  change: FormRequest["form"];
  remove: FormRequest["form"];
  hasLabels?: boolean;
  /** The address of the list, which replaces the view of a deleted object. */
  listView?: string;
}

/** Show the buttons that change and delete one object. */
export function EntryButtons({ noun, change, remove, hasLabels, listView, ...place }: EntryProps) {
  const label = (text: string) => (hasLabels ? text : undefined);
  return (
    <>
      <FormButton icon={Pencil} label={label("Change")} title={`Change ${noun}`} form={change} {...place} />
      <FormButton
        icon={Trash2}
        label={label("Delete")}
        title={`Delete ${noun}`}
        form={remove}
        resultView={hasLabels ? listView : undefined}
        {...place}
      />
    </>
  );
}

/** The version of a topology to which the number of a rule refers. */
interface Version {
  topology: string;
  generation: number;
}

export function ChangeRuleButton({ acl, rule, ...version }: Version & { acl: string; rule: number }) {
  return (
    <FormButton
      icon={Pencil}
      title={`Change rule ${rule} of ACL ${acl}`}
      form={(forms) => forms.changeRule(acl, rule)}
      {...version}
    />
  );
}

export function AllowButton({ packet, ...props }: Version & { packet: BlockedPacket; class?: string }) {
  const title = "Allow this traffic";
  return (
    <FormButton
      icon={ShieldCheck}
      class="small"
      label={title}
      title={title}
      form={(forms) => forms.allowTraffic(packet)}
      {...props}
    />
  );
}

/** Return the last column of a table, which has the buttons of each row. */
export function buttonColumn<Row>(render: (row: Row) => ComponentChildren, width = 0.85): Column<Row> {
  return { title: "", value: () => "", render, width, isForOperators: true };
}
