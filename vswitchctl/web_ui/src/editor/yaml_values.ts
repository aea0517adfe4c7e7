/** Read values from the text of a topology file, to fill in a form. The daemon makes all edits of the text. */

import { parseDocument } from "yaml";

export type KeyPath = (string | number)[];

/** Return the data of a file, with aliases and merge keys resolved. */
export function parseYaml(text: string): unknown {
  const document = parseDocument(text, { merge: true, logLevel: "silent" });
  if (document.errors[0]) throw new Error(`The text is not valid YAML: ${document.errors[0].message}`);
  return document.toJS({ maxAliasCount: -1 });
}

/** Return the name of the topology in a text, even if the text has errors. */
export function readName(text: string): string | undefined {
  return parseDocument(text, { logLevel: "silent" }).get("name")?.toString();
}

/** Return the value at a path, or undefined if the data has no such value. */
export function valueAt(data: unknown, path: KeyPath): unknown {
  return path.reduce<unknown>((value, key) => {
    if (typeof key === "number") return asList(value)[key];
    return value && Object.hasOwn(value, key) ? (value as Record<string, unknown>)[key] : undefined;
  }, data);
}

/** Return a value as a list. The topology file accepts a single item in place of a list. */
export const asList = (value: unknown): unknown[] => (value == null ? [] : [value].flat());
