/** Complete the keys and values of a topology file from its JSON Schema and from the names in the file. */

import type { Completion, CompletionContext, CompletionResult } from "@codemirror/autocomplete";
import { type Document, isMap, isPair, isScalar, isSeq, parseDocument, visit } from "yaml";

export interface JsonSchema {
  $ref?: string;
  $defs?: Record<string, JsonSchema>;
  anyOf?: JsonSchema[];
  oneOf?: JsonSchema[];
  properties?: Record<string, JsonSchema>;
  additionalProperties?: JsonSchema | boolean;
  items?: JsonSchema;
  enum?: unknown[];
  const?: unknown;
  type?: string | string[];
  description?: string;
}

/** This word replaces the word at the cursor, so that the parser reveals where the cursor is. */
const CURSOR = "__cursor__";

/** The section of the file that defines the names to which a key refers. */
const SECTION_BY_KEY = new Map(
  Object.entries({
    acls: "acls",
    group: "groups",
    host: "hosts",
    network: "networks",
    networks: "networks",
    outside: "networks",
    qos: "qos",
    tenant: "tenants",
  }),
);

export function completeFromSchema(root: JsonSchema, context: CompletionContext): CompletionResult | null {
  const word = context.matchBefore(/[\w-]*/);
  if (!word || (!/\w/.test(word.text) && !context.explicit)) return null;
  const { state, pos } = context;
  const line = state.doc.lineAt(pos);
  const hasColon = /^[\w-]*:/.test(state.sliceDoc(pos, line.to));
  const startsLine = !state.sliceDoc(line.from, word.from).trim();
  const marker = startsLine && !hasColon ? `${CURSOR}: ` : CURSOR;
  const document = parseDocument(state.sliceDoc(0, word.from) + marker + state.sliceDoc(pos), {
    uniqueKeys: false,
  });
  let options: Completion[] = [];
  visit(document, {
    Scalar(role, node, ancestors) {
      if (!node.source?.startsWith(CURSOR)) return undefined;
      const path = role === "key" ? ancestors.slice(0, -1) : ancestors;
      const schemas = schemasAt(root, path);
      options = [
        ...(role === "value" ? [] : keyOptions(schemas, path.at(-1), hasColon)),
        ...(role === "key" ? [] : valueOptions(schemas, path, document)),
      ];
      return visit.BREAK;
    },
  });
  const unique = new Map(options.map((option) => [option.label, option]));
  return { from: word.from, options: [...unique.values()], validFor: /^[\w-]*$/ };
}

function alternatives(root: JsonSchema, schema: JsonSchema | boolean | undefined): JsonSchema[] {
  if (typeof schema !== "object") return [];
  const referenced = root.$defs?.[schema.$ref?.split("/").at(-1) ?? ""];
  const nested = [referenced, ...(schema.anyOf ?? []), ...(schema.oneOf ?? [])];
  return [schema, ...nested.flatMap((inner) => alternatives(root, inner))];
}

/** Return the schemas that may describe the value below a chain of YAML nodes. */
function schemasAt(root: JsonSchema, path: readonly unknown[]): JsonSchema[] {
  let schemas = [root];
  for (const node of path) {
    if (isSeq(node)) {
      schemas = schemas.flatMap((schema) => alternatives(root, schema.items));
    } else if (isPair(node)) {
      schemas = schemas.flatMap((schema) =>
        alternatives(root, schema.properties?.[nameOf(node)] ?? schema.additionalProperties),
      );
    } else if (isMap(node) && node.has("kind")) {
      const ofKind = schemas.filter((schema) => schema.properties?.kind?.const === node.get("kind"));
      if (ofKind.length) schemas = ofKind;
    }
  }
  return schemas;
}

function keyOptions(schemas: JsonSchema[], parent: unknown, hasColon: boolean): Completion[] {
  return schemas
    .flatMap((schema) => Object.entries(schema.properties ?? {}))
    .filter(([key]) => !(isMap(parent) && parent.has(key)))
    .map(([label, { description }]) => ({
      label,
      info: description,
      apply: hasColon ? label : `${label}: `,
    }));
}

function valueOptions(schemas: JsonSchema[], path: readonly unknown[], document: Document): Completion[] {
  const constants = schemas.flatMap((schema) =>
    schema.type === "boolean" ? [true, false] : (schema.enum ?? schema.const ?? []),
  );
  const names = listNames(document, nameOf(path.findLast(isPair)));
  return [...constants, ...names].map((value) => ({ label: String(value) }));
}

/** Return the names in the file to which a key can refer. */
function listNames(document: Document, key: string): string[] {
  const namesAt = (...path: unknown[]) => {
    const section = document.getIn(path);
    return isMap(section) || isSeq(section) ? section.items.map(nameOf) : [];
  };
  const nodes = namesAt("nodes");
  const ends = nodes.flatMap((node) => namesAt("nodes", node, "interfaces").map((name) => `${node}:${name}`));
  if (key === "bridge") return nodes.filter((node) => document.getIn(["nodes", node, "kind"]) === "bridge");
  if (key === "ends")
    return [...nodes.filter((node) => !document.hasIn(["nodes", node, "interfaces"])), ...ends];
  return key === "members" || key === "interface" ? ends : namesAt(SECTION_BY_KEY.get(key));
}

function nameOf(node: unknown): string {
  if (isPair(node)) return nameOf(node.key);
  return isScalar(node) ? String(node.value) : "";
}
