/**
 * Runs long actions, such as migrations, independently of the current view.
 *
 * The daemon aborts such an action if its request is closed. A task therefore outlives its dialog, and the
 * browser asks before it leaves the web UI.
 */

import { signal } from "@preact/signals";
import type { ComponentChildren } from "preact";
import { messageOf } from "../api/client";
import { Dialog, Notice, StateBadge } from "../components";
import { refresh } from "../state/resource";
import "./actions.css";

/** A browser opens at most six connections to a server, and the views need the other connections. */
const MAX_RUNNING_TASKS = 2;

export class Task {
  readonly state = signal<"running" | "done" | "failed">("running");
  readonly content = signal<ComponentChildren>(<progress class="task-progress" aria-label="Starting" />);
  readonly error = signal("");
  readonly stop = signal<{ label: string; request: () => Promise<unknown> } | undefined>(undefined);

  constructor(readonly title: string) {}
}

const tasks = signal<Task[]>([]);
const shownTask = signal<Task | undefined>(undefined);

const runningCount = () => tasks.value.filter((task) => task.state.value === "running").length;

window.addEventListener("beforeunload", (event) => {
  if (runningCount()) event.preventDefault();
});

/** Run an action and show its dialog. The action has failed if `run` throws an error. */
export async function startTask(title: string, run: (task: Task) => Promise<void>): Promise<void> {
  const task = new Task(title);
  const placeholder = task.content.value;
  tasks.value = [...tasks.value, task];
  shownTask.value = task;
  try {
    if (runningCount() > MAX_RUNNING_TASKS) {
      throw new Error(
        `Only ${MAX_RUNNING_TASKS} actions can run at the same time. Wait until one has ended.`,
      );
    }
    await run(task);
    task.error.value = "";
    task.state.value = "done";
  } catch (error) {
    if (task.content.value === placeholder) task.content.value = null;
    task.error.value = messageOf(error);
    task.state.value = "failed";
  }
  refresh();
}

function TaskDialog({ task }: { task: Task }) {
  const isRunning = task.state.value === "running";
  const stop = task.stop.value;

  function close() {
    shownTask.value = undefined;
    if (!isRunning) tasks.value = tasks.value.filter((other) => other !== task);
  }

  return (
    <Dialog
      title={task.title}
      onClose={close}
      footer={
        <>
          {isRunning && stop && (
            <button onClick={() => stop.request().catch((error) => (task.error.value = messageOf(error)))}>
              {stop.label}
            </button>
          )}
          <button class="primary" onClick={close}>
            {isRunning ? "Continue in the background" : "Close"}
          </button>
        </>
      }
    >
      {task.error.value && <Notice tone="bad">{task.error.value}</Notice>}
      {task.content.value}
    </Dialog>
  );
}

/** Show the dialog of the selected task, and a banner for every other task. */
export function Tasks() {
  return (
    <>
      {tasks.value.map((task) =>
        task === shownTask.value ? (
          <TaskDialog key={task} task={task} />
        ) : (
          <Notice key={task} tone={task.state.value === "failed" ? "bad" : "info"}>
            <div class="task-banner row">
              <StateBadge state={task.state.value} />
              <b>{task.title}</b>
              <button class="small" onClick={() => (shownTask.value = task)}>
                Details
              </button>
            </div>
          </Notice>
        ),
      )}
    </>
  );
}
