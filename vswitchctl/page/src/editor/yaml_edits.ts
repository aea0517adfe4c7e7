/**
 * Change single values in the text of a YAML file. All other bytes stay as they are, including comments.
 *
 * The parser provides only the positions, because its printer would reformat the whole file.
 */

import {
  Document,
  isCollection,
  isMap,
  isNode,
  isPair,
  isScalar,
  isSeq,
  Lexer,
  parseDocument,
  visit,
} from "yaml";
import type { Pair, YAMLMap } from "yaml";

export type KeyPath = (string | number)[];
type Container = Record<string | number, unknown>;

const parse = (text: string) => parseDocument(text, { merge: true, logLevel: "silent" });

/** Return the value at a path, with aliases and merge keys resolved. */
export function valueAt(text: string, path: KeyPath): unknown {
  const document = parse(text);
  if (document.errors[0]) throw new Error(`The text is not valid YAML: ${document.errors[0].message}`);
  return descend(document.toJS({ maxAliasCount: -1 }), path);
}

/** Return a value as a list. The topology file accepts a single item in place of a list. */
export const asList = (value: unknown): unknown[] => (value == null ? [] : [value].flat());

/** Format a value on one line. YAML 1.1 needs more quotes than YAML 1.2, and vswitchctl requires them. */
export function flowText(value: unknown): string {
  const document = new Document([value], { version: "1.1", aliasDuplicateObjects: false });
  visit(document, {
    Scalar(_, node) {
      // Parsers disagree about colons in an unquoted value, such as ::/0.
      if (/[:?]/.test(String(node.value))) node.type = "QUOTE_DOUBLE";
    },
  });
  return document
    .toString({ collectionStyle: "flow", flowCollectionPadding: false, lineWidth: 0 })
    .trim()
    .slice(1, -1);
}

/** Set the value of a key, or remove the key if `value` is undefined. Missing parents are created. */
export function setValue(text: string, path: KeyPath, value: unknown): string {
  const expected = withValue(valueAt(text, []), path, value);
  let node: unknown = parse(text).contents;
  for (const [depth, key] of path.entries()) {
    const wanted = descend(expected, path.slice(0, depth + 1));
    const item = childOf(node, key);
    const child = isPair(item) ? item.value : item;
    if (depth === path.length - 1 || !isCollection(child)) {
      return verified(writeItem(text, node, key, wanted), expected, path);
    }
    node = child;
  }
  return text;
}

/** Insert a value into a list, before the item with the given index. */
export function insertItem(text: string, path: KeyPath, index: number, value: unknown): string {
  const data = valueAt(text, []);
  const items = asList(descend(data, path)).toSpliced(index, 0, value);
  const list = parse(text).getIn(path, true);
  if (!isSeq(list) || !list.items.length) return setValue(text, path, items);
  const previous = list.items[index - 1];
  const newline = `\n${indentAt(text, startOf(list))}`;
  const item = flowText(value);
  let edited;
  if (list.flow && previous) edited = insert(text, endOf(text, previous), `, ${item}`);
  else if (list.flow) edited = insert(text, startOf(list) + 1, `${item}, `);
  else if (previous) edited = insert(text, lineEnd(text, endOf(text, previous)), `${newline}- ${item}`);
  else edited = insert(text, startAboveComments(text, startOf(list)) - 1, `${newline}- ${item}`);
  return verified(edited, withValue(data, path, items), path);
}

function childOf(node: unknown, key: string | number): unknown {
  if (isSeq(node)) return node.items[Number(key)];
  return isMap(node) ? node.items.find((pair) => isScalar(pair.key) && pair.key.source === key) : undefined;
}

function writeItem(text: string, parent: unknown, key: string | number, value: unknown): string {
  const item = childOf(parent, key);
  if (!isMap(parent)) return splice(text, startOf(item), endOf(text, item), flowText(value));
  if (!isPair(item)) return value === undefined ? text : addPair(text, parent, key, value);
  if (value === undefined) return removePair(text, parent, item);
  return splice(text, endOf(text, item.key), endOf(text, item), `: ${flowText(value)}`);
}

function addPair(text: string, map: YAMLMap, key: string | number, value: unknown): string {
  const last = map.items.at(-1);
  const pair = `${flowText(key)}: ${flowText(value)}`;
  if (!last) return insert(text, startOf(map) + 1, pair);
  if (map.flow) return insert(text, endOf(text, last), `, ${pair}`);
  const indent = indentAt(text, startOf(last));
  const lines = blockLines(key, value).map((line) => `\n${indent}${line}`);
  return insert(text, lineEnd(text, endOf(text, last)), lines.join(""));
}

/** Format a key of a block mapping. Each rule of an ACL gets a line of its own. */
function blockLines(key: string | number, value: unknown): string[] {
  if (!JSON.stringify(value).includes("[{") || typeof value !== "object")
    return [`${flowText(key)}: ${flowText(value)}`];
  const lines = Array.isArray(value)
    ? value.map((item) => `- ${flowText(item)}`)
    : Object.entries(value as Container).flatMap((entry) => blockLines(...entry));
  return [`${flowText(key)}:`, ...lines.map((line) => `  ${line}`)];
}

function removePair(text: string, map: YAMLMap, pair: Pair): string {
  const index = map.items.indexOf(pair);
  const [previous, next] = [map.items[index - 1], map.items[index + 1]];
  const [start, end] = [startOf(pair), endOf(text, pair)];
  if (!previous && next) return splice(text, start, startOf(next), "");
  if (map.flow) return splice(text, previous ? endOf(text, previous) : start, end, "");
  const comment = text.slice(end, lineEnd(text, end)).trim();
  if (comment) return splice(text, start, text.indexOf("#", end), "");
  return splice(text, lineStart(text, start), lineEnd(text, end) + 1, "");
}

/** Replace a range of the text. Comments inside the range move to the lines above the range. */
function splice(text: string, from: number, to: number, replacement: string): string {
  const comments = [...new Lexer().lex(text.slice(from, to))].filter((token) => token.startsWith("#"));
  const start = lineStart(text, from);
  const indent = " ".repeat(Math.max(0, text.slice(start).search(/[^ ]/)));
  const edited = text.slice(0, from) + replacement + text.slice(to);
  return insert(edited, start, comments.map((comment) => `${indent}${comment}\n`).join(""));
}

/** Return the edited text if it means exactly `expected`. An edit below an anchor also changes its aliases. */
function verified(edited: string, expected: unknown, path: KeyPath): string {
  const document = parse(edited);
  try {
    if (!document.errors.length && canonical(document.toJS({ maxAliasCount: -1 })) === canonical(expected))
      return edited;
  } catch (error) {
    if (!(error instanceof ReferenceError)) throw error; // A ReferenceError means that an anchor was removed.
  }
  throw new Error(
    `The key ${path.join(".")} cannot be changed without affecting other keys, for example because a YAML ` +
      "anchor shares its value. Make this change in the editor.",
  );
}

function canonical(data: unknown): string {
  return JSON.stringify(data, (_, value: unknown) =>
    value && typeof value === "object" && !Array.isArray(value)
      ? Object.fromEntries(Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1)))
      : value,
  );
}

function descend(data: unknown, path: KeyPath): unknown {
  return path.reduce(
    (value, key) => (value && Object.hasOwn(value, key) ? (value as Container)[key] : undefined),
    data,
  );
}

function withValue(data: unknown, [key, ...rest]: KeyPath, value: unknown): unknown {
  if (key === undefined) return value;
  const child = withValue(descend(data, [key]), rest, value);
  return Array.isArray(data) ? data.with(Number(key), child) : { ...(data as Container), [key]: child };
}

function startOf(node: unknown): number {
  if (isPair(node)) return startOf(node.key);
  return (isNode(node) && node.range?.[0]) || 0;
}

/** Return the position after the last character of a node, before any comment or line break. */
function endOf(text: string, node: unknown): number {
  if (isPair(node)) return endOf(text, node.value ?? node.key);
  if (isCollection(node) && !node.flow) return endOf(text, node.items.at(-1));
  return text.slice(0, (isNode(node) && node.range?.[1]) || 0).trimEnd().length;
}

function startAboveComments(text: string, position: number): number {
  const start = lineStart(text, position);
  const isBelowComment = start > 0 && /^ *#/.test(text.slice(lineStart(text, start - 1), start));
  return isBelowComment ? startAboveComments(text, start - 1) : start;
}

const insert = (text: string, at: number, addition: string) => text.slice(0, at) + addition + text.slice(at);
const lineStart = (text: string, position: number) => text.lastIndexOf("\n", position - 1) + 1;
const lineEnd = (text: string, position: number) => `${text}\n`.indexOf("\n", position);
const indentAt = (text: string, position: number) => " ".repeat(position - lineStart(text, position));
