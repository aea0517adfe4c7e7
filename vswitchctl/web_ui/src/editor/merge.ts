/**
 * Merge two edits of a topology file.
 *
 * In YAML, a line belongs to whatever stands above it, so a clean merge of the lines can still move a rule into
 * another ACL. Each merged text is therefore compared with the sum of both edits of the data.
 */

import { diff3Merge, type MergeRegion } from "node-diff3";
import { asList, parseYaml } from "./yaml_values";

export const CONFLICT_MARKER = /^(<{7} yours|>{7} applied)$/m;

type Region = MergeRegion<string>;
type Conflict = NonNullable<Region["conflict"]>;
type Versions = Record<"base" | "mine" | "theirs", string[]>;

/** Combine two edits of `base`. The text has exactly both edits, apart from its marked conflicts. */
export function mergeTexts(base: string, mine: string, theirs: string): string {
  const versions = { base: splitLines(base), mine: splitLines(mine), theirs: splitLines(theirs) };
  const regions = diff3Merge(versions.mine, versions.base, versions.theirs);
  const chosen =
    [regions.map(joinInsertions), regions].find((candidate) => isFaithful(candidate, versions)) ??
    asOneConflict(versions);
  return chosen.flatMap(({ ok, conflict }) => ok ?? withMarkers(conflict!)).join("");
}

const splitLines = (text: string) => text.replace(/[^\n]$/, "$&\n").match(/[^\n]*\n/g) ?? [];

const withMarkers = ({ a, b }: Conflict) => ["<<<<<<< yours\n", ...a, "=======\n", ...b, ">>>>>>> applied\n"];

/** Keep two insertions at one place. The deeper one comes first, because it continues the lines above. */
function joinInsertions(region: Region): Region {
  if (!region.conflict || region.conflict.o.length) return region;
  const { a: mine, b: theirs } = region.conflict;
  const depth = (lines: string[]) => lines.find((line) => line.trim())?.search(/\S/) ?? 0;
  return { ok: depth(mine) > depth(theirs) ? [...mine, ...theirs] : [...theirs, ...mine] };
}

/** Put everything from the first to the last difference between markers. */
function asOneConflict({ mine, theirs }: Versions): Region[] {
  const countEqual = (a: string[], b: string[]) => [...a, null].findIndex((line, index) => line !== b[index]);
  const start = countEqual(mine, theirs);
  const end = countEqual(mine.slice(start).reverse(), theirs.slice(start).reverse());
  const [a, b] = [mine, theirs].map((lines) => lines.slice(start, lines.length - end));
  const conflict = { a, b, o: [], aIndex: start, bIndex: start, oIndex: start };
  return [{ ok: mine.slice(0, start) }, { conflict }, { ok: mine.slice(mine.length - end) }];
}

/** Check a clean merge against the sum of the edits, and a conflict for lines that either choice would move. */
function isFaithful(regions: Region[], versions: Versions): boolean {
  const parse = (lines: string[]) => parseYaml(lines.join(""));
  const keep = (side: "a" | "b") => parse(regions.flatMap(({ ok, conflict }) => ok ?? conflict![side]));
  try {
    const [base, mine, theirs] = [versions.base, versions.mine, versions.theirs].map(parse);
    if (regions.every(({ ok }) => ok))
      return fingerprint(keep("a")) === fingerprint(addEdits(base, mine, theirs));
    const written = new Set([...listValues(mine), ...listValues(theirs)]);
    return [...listValues(keep("a")), ...listValues(keep("b"))].every((value) => written.has(value));
  } catch {
    return false; // A text is not valid YAML, or the edits contradict each other.
  }
}

/** Return each plain value and each item of a list, together with the keys that lead to it. */
function listValues(data: unknown, keys: string[] = []): string[] {
  if (isMapping(data))
    return Object.entries(data).flatMap(([key, value]) => listValues(value, [...keys, key]));
  return asList(data).map((value) => fingerprint([keys, value]));
}

const isMapping = (value: unknown): value is Record<string, unknown> =>
  typeof value === "object" && value !== null && !Array.isArray(value);

/** Return a text that is the same for equal data, whatever the order of its keys. */
function fingerprint(data: unknown): string {
  const sorted = (mapping: object) => Object.entries(mapping).sort(([a], [b]) => (a < b ? -1 : 1));
  return JSON.stringify(data, (_, value) => (isMapping(value) ? Object.fromEntries(sorted(value)) : value));
}

/** The first rule that matches decides, so only the user can order new rules with different actions. */
function needsOrder({ conflict }: Region): boolean {
  const items = [...(conflict?.a ?? []), ...(conflict?.b ?? [])];
  return new Set(items.map((item) => JSON.parse(item)?.action)).size > 1;
}

/** Return the data with both edits, or throw an error. A missing value is undefined. */
function addEdits(base: unknown, mine: unknown, theirs: unknown): unknown {
  const [original, my, their] = [base, mine, theirs].map(fingerprint);
  if (my === their || my === original) return theirs;
  if (their === original) return mine;
  if (isMapping(base) && isMapping(mine) && isMapping(theirs)) {
    const keys = Object.keys({ ...mine, ...theirs });
    return Object.fromEntries(keys.map((key) => [key, addEdits(base[key], mine[key], theirs[key])]));
  }
  if (Array.isArray(base) && Array.isArray(mine) && Array.isArray(theirs)) {
    const regions = diff3Merge(mine.map(fingerprint), base.map(fingerprint), theirs.map(fingerprint));
    const items = regions.map((region) => (needsOrder(region) ? region : joinInsertions(region)).ok);
    if (items.every(Boolean)) return items.flat().map((item) => JSON.parse(item!));
  }
  throw new Error("both edits change one value");
}
