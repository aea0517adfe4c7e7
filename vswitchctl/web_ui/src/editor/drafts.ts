/** Edits that are not applied yet. The browser stores them under a key that only their author gets. */

import { signal } from "@preact/signals";
import { messageOf, type Schemas } from "../api/client";
import type { AppliedFile, TextFile } from "./files";

export interface Draft extends TextFile {
  /** The applied file on which the edits are based. A new topology has none. */
  base?: AppliedFile;
  /** Whether the text began as a file on the user's computer, which may lack later changes. */
  isOwnFile?: boolean;
  /** The time at which that file was last modified. */
  savedAt?: number;
  /** The generation that the text began as, if the timer has rolled that one back. */
  timedOut?: number;
}

/** The length of an initialization vector for AES-GCM (NIST SP 800-38D, section 8.2). */
const IV_BYTES = 12;

export const drafts = signal<ReadonlyMap<string, Draft>>(new Map());
/** The reason why the browser has not stored the last edit, or "". */
export const storageError = signal("");

let prefix = "";
let key: Promise<CryptoKey>;
/** The writes are queued, so that the last edit wins. */
let writing = Promise.resolve();

const listItems = () => Object.keys(localStorage).filter((item) => item.startsWith(prefix));

addEventListener("beforeunload", (event) => {
  if (drafts.value.size && storageError.value) event.preventDefault();
});

export async function loadDrafts({ name, draft_key: secret = "" }: Schemas["CallerView"]): Promise<void> {
  prefix = `vswitchctl.draft/${name}/`;
  const bytes = Uint8Array.from(secret.match(/../g) ?? [], (digits) => parseInt(digits, 16));
  // A page that is served without TLS from another computer has no `crypto.subtle`.
  key = (async () => crypto.subtle.importKey("raw", bytes, "AES-GCM", false, ["encrypt", "decrypt"]))();
  key.catch((error) => (storageError.value = messageOf(error)));
  // The tabs of one person share each draft, so that none overwrites the text of another.
  addEventListener("storage", ({ key: item }) => {
    if (item?.startsWith(prefix)) writing = writing.then(() => load(item));
  });
  for (const item of listItems()) await load(item);
}

async function load(item: string): Promise<void> {
  const topology = item.slice(prefix.length);
  const text = localStorage.getItem(item);
  if (!text) return show(topology, undefined);
  try {
    const stored = Uint8Array.from(text, (character) => character.charCodeAt(0));
    const cipher = { name: "AES-GCM", iv: stored.slice(0, IV_BYTES) };
    const plain = await crypto.subtle.decrypt(cipher, await key, stored.slice(IV_BYTES));
    show(topology, JSON.parse(new TextDecoder().decode(plain)));
  } catch {
    // The item belongs to another site that was once served at this address.
  }
}

async function store(topology: string): Promise<void> {
  const draft = drafts.peek().get(topology);
  if (!draft) return localStorage.removeItem(prefix + topology);
  const iv = crypto.getRandomValues(new Uint8Array(IV_BYTES));
  const plain = new TextEncoder().encode(JSON.stringify(draft));
  const encrypted = new Uint8Array(await crypto.subtle.encrypt({ name: "AES-GCM", iv }, await key, plain));
  const characters = [...iv, ...encrypted].map((byte) => String.fromCharCode(byte));
  localStorage.setItem(prefix + topology, characters.join(""));
  storageError.value = "";
}

function show(topology: string, draft: Draft | undefined) {
  const changed = new Map(drafts.value);
  if (draft) changed.set(topology, draft);
  else changed.delete(topology);
  drafts.value = changed;
}

export function setDraft(topology: string, draft: Draft | undefined) {
  const isEdited = draft && (draft.text !== draft.base?.text || draft.file !== draft.base.file);
  const kept = isEdited ? draft : undefined;
  show(topology, kept);
  // A burst of keys needs only one write.
  writing = writing
    .then(() => (drafts.peek().get(topology) === kept ? store(topology) : undefined))
    .catch((error) => void (storageError.value = messageOf(error)));
}

export async function removeDrafts(): Promise<void> {
  drafts.value = new Map();
  await writing;
  for (const item of listItems()) localStorage.removeItem(item);
}
