/** A button that asks for the options of an action. Only operators see the button. */

import type { LucideIcon } from "lucide-preact";
import type { ComponentChildren } from "preact";
import { useId, useState } from "preact/hooks";
import { Dialog } from "../components";
import { isOperator } from "../state/session";

interface ActionFormProps {
  label: string;
  icon: LucideIcon;
  title: string;
  onSubmit: (form: FormData) => void;
  children: ComponentChildren;
}

export function ActionForm({ label, icon: Icon, title, onSubmit, children }: ActionFormProps) {
  const [isOpen, setOpen] = useState(false);
  const formId = useId();
  if (!isOperator.value) return null;

  function submit(event: Event & { currentTarget: HTMLFormElement }) {
    event.preventDefault();
    // Close this dialog before the dialog of the task opens, so that the focus later returns to the button.
    event.currentTarget.closest("dialog")?.close();
    setOpen(false);
    onSubmit(new FormData(event.currentTarget));
  }

  return (
    <>
      <button onClick={() => setOpen(true)}>
        <Icon />
        {label}
      </button>
      {isOpen && (
        <Dialog
          title={title}
          onClose={() => setOpen(false)}
          footer={
            <>
              <button onClick={() => setOpen(false)}>Cancel</button>
              <button class="primary" form={formId}>
                {label}
              </button>
            </>
          }
        >
          <form id={formId} class="action-form stack" onSubmit={submit}>
            {children}
          </form>
        </Dialog>
      )}
    </>
  );
}
