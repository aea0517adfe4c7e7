/** Compare and merge the versions of a text, line by line. */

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

/** Combine two edits of `base`. Where they contradict each other, both versions stay between markers. */
export function mergeTexts(base: string, mine: string, theirs: string): string {
  const withNewline = (text: string) => text.replace(/[^\n]$/, "$&\n");
  base = withNewline(base);
  const sides = [theirs, mine].map((text) => listChanges(base, withNewline(text)));
  const pending = sides.flat().sort((a, b) => a.from - b.from || a.to - b.to);
  let merged = "";
  let position = 0;
  while (pending.length) {
    const group = pending.splice(0, 1);
    const from = group[0].from;
    let to = group[0].to;
    while (pending[0] && (pending[0].from < to || pending[0].to === from)) {
      to = Math.max(to, pending[0].to);
      group.push(pending.shift()!);
    }
    const original = base.slice(from, to);
    const [their, my] = sides.map((side) =>
      group
        .filter((change) => side.includes(change))
        .reduceRight(
          (text, change) => text.slice(0, change.from - from) + change.insert + text.slice(change.to - from),
          original,
        ),
    );
    merged += base.slice(position, from);
    if (my === their || my === original) merged += their;
    else if (their === original) merged += my;
    else if (!original) merged += their + my;
    else merged += `<<<<<<< yours\n${my}=======\n${their}>>>>>>> applied\n`;
    position = to;
  }
  return merged + base.slice(position);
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
