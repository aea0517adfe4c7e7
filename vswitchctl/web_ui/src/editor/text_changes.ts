/** Compare the versions of a text, line by line. */

import { diffLines } from "diff";

/** A range of characters in the older text, and its replacement. */
interface Change {
  from: number;
  to: number;
  insert: string;
}

export function listChanges(before: string, after: string): Change[] {
  const changes: Change[] = [];
  let position = 0;
  for (const { added, removed, value } of diffLines(before, after)) {
    const to = added ? position : position + value.length;
    if (added || removed) {
      const start = changes.at(-1)?.to === position ? changes.pop()! : { from: position, insert: "" };
      changes.push({ from: start.from, to, insert: start.insert + (added ? value : "") });
    }
    position = to;
  }
  return changes;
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
