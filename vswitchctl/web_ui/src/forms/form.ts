/**
 * The mechanism of all forms.
 *
 * A form is a function that asks for its fields one after another, and returns the edits of the file. It runs
 * again after each key press, so a field can depend on the answers before it.
 */

import type { Schemas } from "../api/client";
import type { FileEdit, Finding } from "../editor/files";
import { asList, type KeyPath, valueAt } from "../editor/yaml_values";

export interface Choice {
  value: string;
  label: string;
}

export interface Question {
  label: string;
  /** The default is "select" for a question with `choices`, and otherwise "text", which only suggests them. */
  control?: "text" | "select" | "checkbox" | "checkboxes";
  choices?: (string | Choice)[];
  initial?: string;
  hint?: string;
  placeholder?: string;
  /** A required choice without a valid `initial` begins empty, so that the user must make it. */
  isRequired?: boolean;
  /** A narrow field takes half of a row. With `startsRow`, it takes the first half. */
  isNarrow?: boolean;
  startsRow?: boolean;
  /** An error that the form finds without the daemon. */
  error?: string;
  /** The place in the file whose errors belong to this field, including the errors of its items. */
  path?: KeyPath;
  /** Whether the field is the name of the mapping at `path`. It then gets no errors of the mapping's keys. */
  isName?: boolean;
}

export interface Field extends Question {
  id: string;
  control: NonNullable<Question["control"]>;
  choices: Choice[];
  value: string;
}

/** Converts between the value of a key and the text of its field. */
export interface Format {
  read(value: unknown): string;
  /** `isNew` is true if the file does not have the key yet. Null deletes the key. */
  write(text: string, isNew: boolean): unknown;
}

const scalar = (word: string) => (/^\d+$/.test(word) ? Number(word) : word);

export const splitList = (text: string) => text.split(/[\s,]+/).filter(Boolean);

export const TEXT: Format = { read: (value) => String(value ?? ""), write: (text) => text || null };
export const NUMBER_OR_WORD: Format = { ...TEXT, write: (text) => (text ? scalar(text) : null) };

function listOf(convert: (word: string) => unknown): Format {
  return {
    read: (value) => asList(value).join(", "),
    write(text, isNew) {
      const items = splitList(text).map(convert);
      if (!items.length) return null;
      return items.length === 1 && isNew ? items[0] : items;
    },
  };
}

export const WORDS = listOf(String);
export const PORTS = listOf(scalar);

/** Return the format of a key that the file omits if it has its default value. */
export function withDefault(fallback: string): Format {
  return {
    read: (value) => String(value ?? fallback),
    write: (text) => (text === fallback ? null : NUMBER_OR_WORD.write(text, false)),
  };
}

/** The topology that a form changes. */
export interface Subject {
  /** The stored topology, in which every short form is expanded. */
  topology: Schemas["Topology"];
  /** The same topology at the time when the user saw the object of the form. */
  seen: Schemas["Topology"];
  users: Schemas["AclUser"][];
  /** The data of the file, as the user has written it. */
  written: unknown;
  /** All interfaces of the topology, including those of joined VMs. */
  interfaces: Schemas["InterfaceView"][];
}

export type FormFunction = (form: Form) => FileEdit[];

/** A request of a form to the daemon. `key` identifies its parameters. */
export interface Lookup {
  key: string;
  load(): Promise<unknown>;
}

export class Form {
  readonly lookups: Record<string, Lookup> = {};
  readonly fields: Field[] = [];
  /** The consequences that the user may not expect. The review repeats them. */
  readonly warnings: string[] = [];
  /** A sentence above the fields. */
  introduction = "";

  constructor(
    readonly subject: Subject,
    private readonly answers: Readonly<Record<string, string>>,
    private readonly replies: Readonly<Record<string, unknown>>,
  ) {}

  /** Ask the daemon. The form runs again when the reply arrives, and has the previous reply until then. */
  lookUp<Query, Reply>(
    topic: string,
    query: Query,
    load: (topology: string, query: Query) => Promise<Reply>,
  ) {
    this.lookups[topic] = { key: JSON.stringify(query), load: () => load(this.subject.topology.name, query) };
    return this.replies[topic] as Reply | undefined;
  }

  /** Return the index to which an item of a list has moved since the user saw it. */
  follow(list: KeyPath, index: number, noun: string): number {
    const itemsOf = (topology: unknown) =>
      asList(valueAt(topology, list)).map((item) => JSON.stringify(item));
    const [seen, current] = [this.subject.seen, this.subject.topology].map(itemsOf);
    const found = current[index] === seen[index] ? index : current.indexOf(seen[index]);
    if (found >= 0) return found;
    if (seen.length !== current.length) throw new Error(`${noun} no longer exists.`);
    this.warnings.push(`${noun} has been changed since you saw it.`);
    return index;
  }

  /** Ask whether to make some further edits, and return them if so. */
  offer(id: string, label: string, hint: string, edits: FileEdit[], isProposed = true): FileEdit[] {
    const question = { label, hint, control: "checkbox", initial: isProposed ? "on" : "" } as const;
    return edits.length && this.ask(id, question) ? edits : [];
  }

  /** Add a field, and return its current value. */
  ask(id: string, question: Question): string {
    const { initial = "", control = question.choices ? "select" : "text" } = question;
    const choices = (question.choices ?? []).map((choice) =>
      typeof choice === "string" ? { value: choice, label: choice } : choice,
    );
    let value = this.answers[id] ?? initial;
    if (control === "select" && question.isRequired && !choices.some(({ value }) => value === initial))
      choices.unshift({ value: "", label: "Choose …" });
    // The choices can change with an earlier answer.
    const isOffered = (text: string) => choices.some((choice) => choice.value === text);
    if (control === "select") value = [value, initial].find(isOffered) ?? choices[0]?.value;
    // The browser takes separators for an answer, but the file would get no key, which often means "all".
    const isBlank = control === "text" && value && !splitList(value).length;
    const error = isBlank && (question.isRequired || value.includes(",")) ? "Enter a value." : question.error;
    this.fields.push({ ...question, id, control, choices, error, value: value ?? "" });
    return (value ?? "").trim();
  }

  /** Return what the user has typed into a field so far. */
  answer(id: string, initial = ""): string {
    return (this.answers[id] ?? initial).trim();
  }

  /** Ask for the name of a new entry of the mapping at `parent`. */
  askName(parent: KeyPath, question: Question, current = ""): string {
    const name = this.answer("name", current);
    const path = [...parent, name];
    const isTaken = name !== current && valueAt(this.subject.topology, path) !== undefined;
    const error = isTaken ? `${name} exists already.` : undefined;
    return this.ask("name", { ...question, initial: current, isRequired: true, isName: true, path, error });
  }

  /** Return the mapping at `path`, which must exist. */
  existing(path: KeyPath, noun: string): Entry {
    const stored = valueAt(this.subject.topology, path);
    if (stored === undefined) throw new Error(`${noun} no longer exists.`);
    return new Entry(this, path, stored);
  }
}

/** A mapping of the file, such as one rule. Only the keys whose fields the user changes are written. */
export class Entry {
  /** The new values by their keys. Null deletes a key. */
  private readonly changes: Record<string, unknown> = {};

  constructor(
    readonly form: Form,
    public path: KeyPath,
    private readonly stored?: unknown,
  ) {}

  get(key: string): unknown {
    return valueAt(this.stored, [key]);
  }

  set(key: string, value: unknown): void {
    this.changes[key] = value;
  }

  /** Delete a key that no longer fits the other answers. */
  drop(key: string): void {
    if (asList(this.get(key)).length) this.set(key, null);
  }

  /** Ask for the value of a key. `initial` applies only to a key without a value, and `proposed` to any. */
  ask(key: string, question: Question & { proposed?: string }, format = TEXT): string {
    const current = format.read(this.get(key));
    const isNew = !asList(this.get(key)).length;
    const initial = question.proposed || (isNew ? (question.initial ?? current) : current);
    const text = this.form.ask(key, { ...question, initial, path: [...this.path, key] });
    if (text !== current.trim()) this.set(key, format.write(text, isNew));
    return text;
  }

  /** Ask whether a key is switched on. A key with settings, such as `dhcp`, keeps them while it stays on. */
  askFlag(key: string, question: Question, fallback = false): boolean {
    const format: Format = {
      read: (value) => ((value ?? fallback) ? "on" : ""),
      write: (text) => (Boolean(text) === fallback ? null : !fallback),
    };
    return Boolean(this.ask(key, { ...question, control: "checkbox" }, format));
  }

  askDescription(): void {
    this.ask("description", { label: "Description" });
  }

  /** Set the index that an item of a list has after the edits. The daemon reports its errors there. */
  placeAt(index: number): void {
    const former = this.path.join();
    this.path = this.path.with(-1, index);
    for (const field of this.form.fields) {
      if (field.path?.slice(0, -1).join() === former) field.path = [...this.path, field.path.at(-1)!];
    }
  }

  /** Return the mapping of a new entry. */
  get value(): Record<string, unknown> {
    return Object.fromEntries(Object.entries(this.changes).filter(([, value]) => value !== null));
  }

  /** Return the edits that change an existing entry, or that add a new entry to its list or mapping. */
  edits(): FileEdit[] {
    const { path, value } = this;
    const index = path.at(-1);
    if (this.stored !== undefined)
      return Object.entries(this.changes).map(([key, value]) => ({ op: "set", path: [...path, key], value }));
    if (typeof index === "number") return [{ op: "insert", path: path.slice(0, -1), index, value }];
    return [{ op: "add", path, value }];
  }
}

/** Return the field to which a finding of the daemon belongs. Its path has the form "acls.web[2].ports[0]". */
export function fieldOf(fields: Field[], finding: Finding): Field | undefined {
  const place = finding.path.replace(/\[(\d+)\]/g, ".$1").replace(/['"]/g, "");
  const candidates = fields.filter(({ path, isName }) => {
    const own = path?.join(".");
    return place === own || (own && !isName && place.startsWith(`${own}.`));
  });
  const isAboutKey = finding.concern?.kind === "invalid-key";
  return candidates.find(({ isName }) => isName && isAboutKey) ?? candidates.at(-1);
}
