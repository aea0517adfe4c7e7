/** The forms that add, change, move and delete the rules of an ACL. */

import type { FileEdit } from "../editor/files";
import {
  askDefaultRule,
  describeRule,
  type Direction,
  findPlace,
  hasRules,
  listUsers,
  onlyDenySome,
  peerKey,
  type Rule,
  rulesOf,
  type User,
  usersOf,
  warnOfSharing,
} from "./acl_facts";
import { Entry, type Form, type FormFunction, NUMBER_OR_WORD } from "./form";
import { namesOf } from "./names";
import { askPeer, askService, type Observed, type Peer, type PeerKind } from "./traffic_fields";

const DIRECTIONS = [
  { value: "in", label: "inbound" },
  { value: "out", label: "outbound" },
];
const PEER_KINDS: PeerKind[] = ["any", "outside", "network", "portgroup", "group", "interface", "cidr"];

/** The types of an echo request (RFC 792, RFC 4443). */
const ECHO_REQUEST: Record<string, string> = { icmp: "8", icmpv6: "128" };

/** The choice that creates an ACL. It is not a valid name. */
const NEW_ACL = "+";

function askIcmpType(rule: Entry, protocol: string, observed?: Observed): void {
  const echo = ECHO_REQUEST[protocol];
  const question = {
    label: "ICMP type",
    initial: observed?.isPing ? echo : undefined,
    placeholder: observed ? "" : "all",
    hint: `${observed && !observed.isPing ? "The host did not record the type. " : ""}A ping has type ${echo}.`,
    isRequired: Boolean(observed),
    isNarrow: true,
  };
  rule.ask("icmp_type", question, NUMBER_OR_WORD);
}

/** Ask which packets a rule matches, and return the protocol. */
export function askMatch(rule: Entry, direction: Direction, observed?: Observed & { peer: Peer }): string {
  const isNew = !rule.get("direction");
  const protocol = askService(rule, observed, isNew ? "" : "any");
  if (!protocol.startsWith("icmp")) rule.drop("icmp_type");
  else askIcmpType(rule, protocol, observed);
  const key = peerKey(direction);
  const kinds: PeerKind[] = direction === "out" ? [...PEER_KINDS, "dns"] : PEER_KINDS;
  const { value, isChanged } = askPeer(rule, key, kinds, observed?.peer);
  if (isChanged) rule.set(key, value === "any" ? null : value);
  return protocol;
}

function askRule(rule: Entry) {
  const direction = rule.ask("direction", { label: "Direction", choices: DIRECTIONS, isNarrow: true });
  const action = rule.ask("action", {
    label: "Action",
    choices: ["allow", "deny", "reject"],
    isNarrow: true,
  });
  const stored = rule.get("direction") as Direction | undefined;
  if (stored && stored !== direction) rule.drop(peerKey(stored));
  askMatch(rule, direction as Direction);
  rule.askDescription();
  const stateful = rule.askFlag("stateful", { label: "Track connections (stateful)", isNarrow: true }, true);
  rule.askFlag("log", { label: "Log the packets", isNarrow: true });
  return { direction: direction as Direction, action: action as Rule["action"], stateful };
}

/** Ask for the index of a rule among `others`, which are all other rules of its ACL. */
function askPosition(form: Form, others: Rule[], initial: number): number {
  if (!others.length) return 0;
  const labels = [...others.map((rule) => `before “${describeRule(rule)}”`), "last"];
  // A choice names the next rule, so that it stays valid if someone else inserts another.
  const values = labels.map(
    (label, index) => label + labels.slice(0, index).filter((one) => one === label).length,
  );
  const choices = labels.map((label, index) => ({ value: values[index], label: `${index + 1}: ${label}` }));
  const hint = "The first rule that matches a packet decides.";
  return values.indexOf(form.ask("position", { label: "Position", choices, initial: values[initial], hint }));
}

/** Return the users of an ACL that have no rule for a direction in any other ACL. */
function dependentUsers({ subject }: Form, acl: string, direction: Direction): User[] {
  const restricts = (other: string) => other !== acl && hasRules(subject, other, direction);
  return usersOf(subject, acl).filter(({ acls }) => !acls.some(restricts));
}

/** Warn of the users that get their first rule of a direction, which begins the default deny. */
function warnOfFirstRule(form: Form, acl: string, others: Rule[], direction: Direction): void {
  if (others.some((rule) => rule.direction === direction)) return;
  const closed = listUsers(dependentUsers(form, acl, direction));
  if (closed)
    form.warnings.push(
      `This is the first ${direction}bound rule of ACL ${acl}, which then denies all other ${direction}bound traffic for ${closed}.`,
    );
}

/** Return the edits that say whether a direction is open or closed, if nothing else says so without `lost`. */
function replaceLastRule(form: Form, acl: string, others: Rule[], lost: Rule): FileEdit[] {
  const { subject } = form;
  const { direction } = lost;
  const remaining = others.filter((rule) => rule.direction === direction);
  if (remaining.length && !onlyDenySome(remaining)) return [];
  const users = listUsers(dependentUsers(form, acl, direction));
  const value = users && askDefaultRule(form, direction, remaining.length ? remaining : [lost], users);
  if (!value) return [];
  const overruled = usersOf(subject, acl).filter(({ acls }) =>
    acls.slice(acls.indexOf(acl) + 1).some((later) => hasRules(subject, later, direction)),
  );
  if (overruled.length)
    throw new Error(
      `This is the last ${direction}bound rule for ${users}. A rule for all traffic cannot take its place, ` +
        `because it would hide the later ACLs of ${listUsers(overruled)}. ` +
        `First give ${users} a further ACL that denies or allows all ${direction}bound traffic.`,
    );
  return [{ op: "insert", path: ["acls", acl], index: others.length + 1, value }];
}

/** Name the users of an ACL. Every change of a shared ACL gets a warning, which the review repeats. */
function introduce(form: Form, acl: string): void {
  if (warnOfSharing(form, acl)) return;
  const users = listUsers(usersOf(form.subject, acl));
  form.introduction = users
    ? `The rules of ACL ${acl} apply to ${users}.`
    : "The rule takes effect when a port group or an interface has the ACL.";
}

/** Return the form for a new rule. Without `fixedAcl`, the form asks for the ACL, and can create it. */
export const addRule =
  (fixedAcl?: string): FormFunction =>
  (form) => {
    const names = namesOf(form.subject.topology.acls);
    const choices = [...names, { value: NEW_ACL, label: "A new ACL" }];
    const initial = names.length ? "" : NEW_ACL;
    const chosen = fixedAcl ?? form.ask("acl", { label: "ACL", choices, initial, isRequired: true });
    const acl = chosen === NEW_ACL ? form.askName(["acls"], { label: "Name of the ACL" }) : chosen;
    const others = chosen === NEW_ACL ? [] : rulesOf(form.subject, acl);
    if (chosen) introduce(form, acl);
    const rule = new Entry(form, ["acls", acl, others.length]);
    const kind = askRule(rule);
    const place = others.length ? findPlace(form, { acl: [acl], ...kind }) : undefined;
    rule.placeAt(askPosition(form, others, place?.index ?? others.length));
    const added = rule.value as Rule;
    const isLoneDenial = onlyDenySome(
      [...others, added].filter(({ direction }) => direction === kind.direction),
    );
    if (isLoneDenial) return [...rule.edits(), ...replaceLastRule(form, acl, others, added)];
    warnOfFirstRule(form, acl, others, kind.direction);
    return rule.edits();
  };

/** Return a rule by its number, which starts at 1, and the other rules of its ACL. */
function findRule(form: Form, acl: string, number: number) {
  const noun = `Rule ${number} of ACL ${acl}`;
  const position = form.follow(["acls", acl], number - 1, noun);
  const rule = form.existing(["acls", acl, position], noun);
  const rules = rulesOf(form.subject, acl);
  introduce(form, acl);
  return { rule, position, others: rules.toSpliced(position, 1), stored: rules[position] };
}

export const changeRule =
  (acl: string, number: number): FormFunction =>
  (form) => {
    const { rule, position, others, stored } = findRule(form, acl, number);
    const { direction } = askRule(rule);
    const index = askPosition(form, others, position);
    const isTurned = direction !== stored.direction;
    if (isTurned) warnOfFirstRule(form, acl, others, direction);
    const replacement = isTurned ? replaceLastRule(form, acl, others, stored) : [];
    const move: FileEdit[] = index === position ? [] : [{ op: "move", path: rule.path, index }];
    const edits = [...rule.edits(), ...move, ...replacement];
    rule.placeAt(index);
    return edits;
  };

export const moveRule =
  (acl: string, number: number, step: 1 | -1): FormFunction =>
  (form) => {
    const { rule, position } = findRule(form, acl, number);
    return [{ op: "move", path: rule.path, index: Math.max(0, position + step) }];
  };

export const deleteRule =
  (acl: string, number: number): FormFunction =>
  (form) => {
    const { rule, others, stored } = findRule(form, acl, number);
    const replacement = replaceLastRule(form, acl, others, stored);
    if (others.length || replacement.length) return [...replacement, { op: "remove", path: rule.path }];
    // An ACL cannot be empty, so it goes with its last rule.
    const removals = usersOf(form.subject, acl).map(({ kind, name, acls }): FileEdit => {
      const rest = acls.filter((other) => other !== acl);
      return { op: "set", path: [...pathOfUser(kind, name), "acls"], value: rest.length ? rest : null };
    });
    return [...removals, { op: "remove", path: ["acls", acl] }];
  };

/** A port group is named NETWORK/GROUP, and an interface NODE:DEVICE, whose device can be a MAC address. */
function pathOfUser(kind: User["kind"], name: string): string[] {
  const [, parent, own] = /^([^/:]*)[/:](.*)$/.exec(name)!;
  return kind === "portgroup"
    ? ["networks", parent, "portgroups", own]
    : ["nodes", parent, "interfaces", own];
}
