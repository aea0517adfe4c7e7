/** Show the progress and the failure of a request that the user has started. */

import { useState } from "preact/hooks";
import { ApiError, messageOf } from "../api/client";
import { Notice, SimilarWarnings } from "../components";
import { asSentence } from "../format";

export function useTask() {
  const [state, setState] = useState<{ isBusy: boolean; error?: unknown }>({ isBusy: false });
  async function run(task: () => unknown) {
    setState({ isBusy: true });
    try {
      await task();
      setState({ isBusy: false });
    } catch (error) {
      setState({ isBusy: false, error });
    }
  }
  return { ...state, run };
}

/** Return the message of an error, with one more line for each error in a refused topology. */
export function describeError(error: unknown): string {
  if (!(error instanceof ApiError)) return messageOf(error);
  const findings = error.findings.map(({ message }) => message).filter((message) => message !== error.detail);
  return [error.message, ...findings].join("\n");
}

export function Failure({ error }: { error: unknown }) {
  if (!error) return null;
  return (
    <Notice tone="bad">
      {describeError(error)
        .split("\n")
        .map((line) => (
          <div>{line}</div>
        ))}
    </Notice>
  );
}

export function Dismissible({
  tone,
  text,
  onDismiss,
}: {
  tone: "warn" | "bad";
  text: string;
  onDismiss(): void;
}) {
  return (
    <Notice tone={tone}>
      <div class="row notice-actions">
        <span>{text}</span>
        <button class="small" onClick={onDismiss}>
          Dismiss
        </button>
      </div>
    </Notice>
  );
}

/** Show warnings as sentences. An inner list has the warnings of one kind. */
export function Warnings({ warnings }: { warnings: (string | string[])[] }) {
  if (!warnings.length) return null;
  const sentences = [...new Set(warnings)].map((entry) => {
    const [first, ...others] = [entry].flat().map(asSentence);
    return (
      <>
        {first}
        <SimilarWarnings texts={others} />
      </>
    );
  });
  return (
    <Notice tone="warn">
      {sentences.length > 1 ? (
        <ul class="review-warnings">
          {sentences.map((text) => (
            <li>{text}</li>
          ))}
        </ul>
      ) : (
        sentences
      )}
    </Notice>
  );
}
