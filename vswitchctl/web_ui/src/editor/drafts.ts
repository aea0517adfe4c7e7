/** Edits that are not applied yet. They outlive a visit to another view, and are never written to disk. */

import { signal } from "@preact/signals";
import { applyPatch, diffLines, structuredPatch } from "diff";
import { token } from "../api/client";
import type { AppliedFile, TextFile } from "./files";

export interface Draft extends TextFile {
  /** The applied file on which the edits are based. A new topology has none. */
  base?: AppliedFile;
  /** Whether the text began as a file on the user's computer, which may lack later changes. */
  isOwnFile?: boolean;
}

export const drafts = signal<ReadonlyMap<string, Draft>>(new Map());

// The next user of this browser tab may lack the role to read the text.
token.subscribe(() => (drafts.value = new Map()));

addEventListener("beforeunload", (event) => {
  if (drafts.value.size) event.preventDefault();
});

export function setDraft(topology: string, draft: Draft | undefined) {
  const changed = new Map(drafts.value);
  if (draft && (draft.text !== draft.base?.text || draft.file !== draft.base.file))
    changed.set(topology, draft);
  else changed.delete(topology);
  drafts.value = changed;
}

/** Repeat the edits of a draft in a newer text. Throws an error if both changed the same place. */
export function mergeDraft(draft: Draft, current: AppliedFile): Draft {
  const text = applyPatch(
    current.text,
    structuredPatch("", "", draft.base?.text ?? "", draft.text, "", "", { context: 2 }),
  );
  if (text === false) {
    throw new Error(
      "The changes cannot be merged, because they affect the same part of the file. Keep your text or discard your edits.",
    );
  }
  return { ...draft, text, base: current };
}

/** Return the line of `after` to which a line of `before` has moved. */
export function followLine(line: number, before: string, after: string): number {
  let oldLine = 1;
  let newLine = 1;
  for (const { added, removed, count } of diffLines(before, after)) {
    if (!added && line < oldLine + count) return removed ? newLine : newLine + line - oldLine;
    if (!added) oldLine += count;
    if (!removed) newLine += count;
  }
  return newLine;
}
