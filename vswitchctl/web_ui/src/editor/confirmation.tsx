/** The countdown of a change that is rolled back unless an operator confirms the change. */

import type { ComponentChildren } from "preact";
import { useEffect, useState } from "preact/hooks";
import { api } from "../api/client";
import { Notice } from "../components";
import { asSentence } from "../format";
import { status } from "../state/health";
import { refresh } from "../state/resource";
import { clockOffset, isOperator } from "../state/session";
import { Failure, useTask } from "./feedback";

interface Props {
  topology: string;
  generation: number;
  deadline: string;
  onConfirmed?(): void;
  /** Further buttons. */
  children?: ComponentChildren;
}

/** The notice names this many interruptions of the rollback. */
const MAX_INTERRUPTIONS = 3;

function describeRollback(topology: string, generation: number): string {
  const rollback = status.value?.rollbacks?.find(
    (pending) => pending.topology === topology && pending.generation === generation,
  );
  const messages = rollback?.interruptions?.map((interruption) => interruption.message) ?? [];
  const sentences = messages
    .slice(0, MAX_INTERRUPTIONS)
    .map((message) => ` ${asSentence(`The rollback ${message}`)}`);
  if (messages.length > MAX_INTERRUPTIONS)
    sentences.push(` It causes ${messages.length} interruptions in all.`);
  return sentences.join("");
}

export function Confirmation({ topology, generation, deadline, onConfirmed, children }: Props) {
  const [now, setNow] = useState(Date.now());
  const task = useTask();
  useEffect(() => {
    const timer = setInterval(() => setNow(Date.now()), 1000);
    return () => clearInterval(timer);
  }, []);
  const seconds = Math.floor((Date.parse(deadline) - now - clockOffset.value) / 1000);

  async function confirm() {
    const request = { params: { path: { topology } }, headers: { "If-Match": `"${generation}"` } };
    await api.POST("/topologies/{topology}:confirm", request).finally(refresh);
    onConfirmed?.();
  }
  return (
    <>
      <Notice tone="warn">
        <div class="row notice-actions">
          <span>
            Generation {generation} of topology <b>{topology}</b> is not confirmed.{" "}
            {seconds > 0 ? (
              <>
                It will be rolled back in{" "}
                <b role="timer" aria-live="off">
                  {Math.floor(seconds / 60)}:{String(seconds % 60).padStart(2, "0")}
                </b>
                .
              </>
            ) : (
              "The time for the confirmation is over."
            )}
            {describeRollback(topology, generation)}
          </span>
          {children}
          {isOperator.value && (
            <button class="primary small" disabled={task.isBusy} onClick={() => task.run(confirm)}>
              Keep the change
            </button>
          )}
        </div>
      </Notice>
      <Failure error={task.error} />
    </>
  );
}
