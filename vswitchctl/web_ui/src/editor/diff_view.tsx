/** The lines in which two texts differ. */

import { structuredPatch } from "diff";
import { useMemo } from "preact/hooks";
import { count } from "../format";

const MAX_LINES = 2000;
const DIFF_TIMEOUT_MS = 3000;
const KINDS: Record<string, string> = { "+": "added", "-": "removed", " ": "context" };

interface Line {
  kind: string;
  text: string;
  oldNumber?: number;
  newNumber?: number;
}

function compare(before: string, after: string): Line[] | undefined {
  const patch = structuredPatch("", "", before, after, "", "", { context: 2, timeout: DIFF_TIMEOUT_MS });
  return patch?.hunks.flatMap(({ oldStart, newStart, lines }, index) => [
    ...(index ? [{ kind: "gap", text: " ⋯" }] : []),
    ...lines.map((text) => ({
      kind: KINDS[text.charAt(0)] ?? "gap",
      text,
      oldNumber: /^[- ]/.test(text) ? oldStart++ : undefined,
      newNumber: /^[+ ]/.test(text) ? newStart++ : undefined,
    })),
  ]);
}

export function DiffView({ file, before, after }: { file: string; before: string; after: string }) {
  const lines = useMemo(() => compare(before, after), [before, after]);
  if (!lines) return <p class="soft">The texts differ in too many lines to compare them.</p>;
  if (!lines.length) return <p class="soft">The text is unchanged.</p>;
  const total = (kind: string) => lines.filter((line) => line.kind === kind).length;
  return (
    <div class="diff">
      <div class="diff-title">
        <span class="mono">{file}</span>
        <span class="soft">
          {count(total("added"), "line")} added, {total("removed")} removed
        </span>
      </div>
      <div class="diff-lines" role="group" aria-label="Changed lines" tabIndex={0}>
        {lines.slice(0, MAX_LINES).map(({ kind, text, oldNumber, newNumber }) => (
          <div class={`diff-line diff-${kind}`}>
            <span aria-hidden="true">{oldNumber}</span>
            <span aria-hidden="true">{newNumber}</span>
            <span>{text.charAt(0)}</span>
            <span class="diff-text">{text.slice(1)}</span>
          </div>
        ))}
      </div>
      {lines.length > MAX_LINES && (
        <div class="diff-title">Only the first {count(MAX_LINES, "line")} are shown.</div>
      )}
    </div>
  );
}
