/** The two ways to start a site: create a network for VMs, or adopt the one in which they already run. */

import { useId, useState } from "preact/hooks";
import type { Schemas } from "../api/client";
import { Dialog } from "../components";
import { FieldView } from "../forms/field_view";
import type { Field } from "../forms/form";
import { Failure, useTask } from "./feedback";
import { loadAdoption, loadStarter } from "./files";
import { type Proposal, proposeStarter } from "./proposals";
import { ReviewDialog } from "./review_dialog";

interface Props {
  title: string;
  onClose(): void;
}

interface StartProps extends Props {
  introduction: string;
  fields: Omit<Field, "choices">[];
  load(answers: Record<string, string>): ReturnType<typeof loadStarter>;
}

/** Ask for the fields, and review the file that the daemon writes from the answers. */
function StartDialog({ introduction, fields, load, ...frame }: StartProps) {
  const [answers, setAnswers] = useState(Object.fromEntries(fields.map(({ id, value }) => [id, value])));
  const [proposal, setProposal] = useState<Proposal>();
  const task = useTask();
  const formId = useId();
  if (proposal)
    return <ReviewDialog {...frame} propose={async () => proposal} onBack={() => setProposal(undefined)} />;

  function submit(event: Event) {
    event.preventDefault();
    void task.run(() => load(answers).then(proposeStarter).then(setProposal));
  }
  const footer = (
    <>
      <button onClick={frame.onClose}>Cancel</button>
      <button class="primary" form={formId} disabled={task.isBusy}>
        {task.isBusy ? "Checking …" : "Preview the changes"}
      </button>
    </>
  );
  return (
    <Dialog {...frame} footer={footer}>
      <form id={formId} class="change-form" onSubmit={submit}>
        <p>{introduction}</p>
        {fields.map((field) => (
          <FieldView
            field={{ ...field, choices: [], value: answers[field.id] }}
            errors={[]}
            onAnswer={(value) => setAnswers((earlier) => ({ ...earlier, [field.id]: value }))}
          />
        ))}
        <Failure error={task.error} />
      </form>
    </Dialog>
  );
}

async function loadNetwork({ network, subnet }: Record<string, string>) {
  const file = await loadStarter({ network: network.trim(), subnet: subnet.trim() || undefined });
  if (file.checks?.length) file.checks.push("To change this file, choose New topology in the Editor.");
  return file;
}

export function StarterDialog(props: Props) {
  return (
    <StartDialog
      {...props}
      introduction="The VMs get addresses by DHCP and reach the outside through NAT. The host can connect to them."
      fields={[
        { id: "network", label: "Name", control: "text", value: "vms", isRequired: true },
        {
          id: "subnet",
          label: "Subnet",
          control: "text",
          value: "",
          placeholder: "an unused one",
          hint: "For example 10.1.0.0/24",
        },
      ]}
      load={loadNetwork}
    />
  );
}

export function AdoptionDialog({ candidate, ...props }: Props & { candidate: Schemas["AdoptableView"] }) {
  return (
    <StartDialog
      {...props}
      introduction="The VMs keep running, with their addresses and connections. The command “vswitchctl destroy” gives them back."
      fields={[]}
      load={() => loadAdoption({ name: candidate.name })}
    />
  );
}
