/** Load, check and encode the text of topology files. */

import { api, body, type Schemas } from "../api/client";
import { isOperator } from "../state/session";

const BYTE_ORDER_MARK = "\ufeff";

/** A decoder puts this character in the place of invalid bytes. */
const REPLACEMENT_CHARACTER = "\ufffd";

/** A file whose `text` has LF line ends and no byte order mark. `encodeText` restores both. */
export interface TextFile {
  file: string;
  text: string;
  hasMark: boolean;
  hasCrlf: boolean;
}

export type AppliedFile = Schemas["TopologyFileView"] & TextFile;
export type FileEdit = Schemas["FileEdit"];
export type Finding = Schemas["DocumentFindingView"];

export function decodeText(file: string, raw: string): TextFile {
  const hasMark = raw.startsWith(BYTE_ORDER_MARK);
  return {
    file,
    text: raw.slice(hasMark ? 1 : 0).replace(/\r\n?/g, "\n"),
    hasMark,
    hasCrlf: raw.includes("\r\n"),
  };
}

export function encodeText({ text, hasMark, hasCrlf }: TextFile): string {
  return (hasMark ? BYTE_ORDER_MARK : "") + (hasCrlf ? text.replaceAll("\n", "\r\n") : text);
}

/** Read a file of the user's computer. The browser knows UTF-16 by its byte order mark. */
export async function readLocalFile(file: File): Promise<TextFile> {
  const reader = new FileReader();
  await new Promise((resolve, reject) => {
    reader.onload = resolve;
    reader.onerror = () => reject(reader.error);
    reader.readAsText(file);
  });
  const text = String(reader.result);
  if (text.includes(REPLACEMENT_CHARACTER)) {
    throw new Error(`The file ${file.name} is not valid UTF-8. Save the file as UTF-8.`);
  }
  return decodeText(file.name, text);
}

/** Return the text of a generation. A viewer gets regenerated text, and only for the current generation. */
export async function loadFile(topology: string, generation?: number): Promise<AppliedFile> {
  const view = isOperator.value
    ? await body(
        api.GET("/topologies/{topology}:file", {
          params: { path: { topology }, query: { generation, upgrade_keys: true } },
        }),
      )
    : await loadViewerFile(topology);
  return { ...view, ...decodeText(view.file, view.text) };
}

/** Return the file that `vswitchctl init` would write on the daemon's host. */
export async function loadStarter(query: { network?: string; subnet?: string } = {}) {
  const { file, text, checks } = await body(api.GET("/topologies:starter", { params: { query } }));
  return { ...decodeText(file, text), checks };
}

/** Return the file that adopts the VMs of a libvirt network or a Linux bridge. */
export async function loadAdoption(query: { name: string }) {
  const { file, text, checks } = await body(api.GET("/vms:adoption", { params: { query } }));
  return { ...decodeText(file, text), checks };
}

/** Ask the daemon for the text of `base` with some edits. Each finding names the path of its key. */
export async function editFile(base: AppliedFile, edits: FileEdit[]) {
  const { topology, generation } = base;
  const { before, text, findings } = await body(
    api.POST("/topologies/{topology}:edit", { params: { path: { topology } }, body: { generation, edits } }),
  );
  return {
    before: { ...before, ...decodeText(before.file, before.text) },
    after: decodeText(before.file, text),
    findings,
  };
}

async function loadViewerFile(topology: string): Promise<Schemas["TopologyFileView"]> {
  const params = { path: { topology } };
  const generation = (await loadHistory(topology)).at(-1)?.generation ?? 1;
  const text = await body(api.GET("/topologies/{topology}:text", { params, parseAs: "text" }));
  const file = `${topology}.generated.yaml`;
  const [stored, { document }] = await Promise.all([
    loadDocument(topology, generation),
    checkText({ file, text }),
  ]);
  const lines: Record<string, number> = {};
  for (const [entity, source] of Object.entries(document?.sources ?? {})) {
    const cited = stored.sources?.[entity];
    if (cited) lines[cited] ??= Number(source.split(":").at(-1));
  }
  const reason = "Only operators can read the applied file.";
  return { topology, generation, file, text, original: false, reason, lines, standalone_nodes: [] };
}

export const loadHistory = (topology: string) =>
  body(api.GET("/topologies/{topology}/history", { params: { path: { topology } } }));

export const loadDocument = (topology: string, generation: number) =>
  body(
    api.GET("/topologies/{topology}/history/{generation}", { params: { path: { topology, generation } } }),
  );

/** Parse a text in the daemon. `document` is null if the text has an error. */
export async function checkText({ file, text }: Pick<TextFile, "file" | "text">, signal?: AbortSignal) {
  const reply = await body(api.POST("/topologies:read", { body: { file, text }, signal }));
  return { document: reply.document, findings: [...reply.findings, ...reply.notes] };
}

export const baseName = (file: string) => file.slice(file.lastIndexOf("/") + 1);
