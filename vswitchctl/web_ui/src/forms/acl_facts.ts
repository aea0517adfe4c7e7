/** What the forms need to know about an ACL: its rules, and the endpoints that a change of it affects. */

import { api, body, type Schemas } from "../api/client";
import type { FileEdit } from "../editor/files";
import { asList, valueAt } from "../editor/yaml_values";
import type { Form, Subject } from "./form";
import { listSome } from "./names";

export type Rule = Schemas["Rule"];
export type Direction = Rule["direction"];

export const rulesOf = ({ topology }: Subject, acl: string) =>
  asList(valueAt(topology, ["acls", acl])) as Rule[];

export const peerKey = (direction: Direction) => (direction === "in" ? "from" : "to");

export const hasRules = (subject: Subject, acl: string, direction: Direction) =>
  rulesOf(subject, acl).some((rule) => rule.direction === direction);

export type User = Schemas["AclUser"];

export const usersOf = ({ users }: Subject, acl: string) => users.filter(({ acls }) => acls.includes(acl));

export const listUsers = (users: User[]) =>
  listSome(users.map(({ kind, name }) => (kind === "portgroup" ? `every VM of port group ${name}` : name)));

export function isShared(subject: Subject, acl: string): boolean {
  const users = usersOf(subject, acl);
  return users.length > 1 || users.some(({ kind }) => kind !== "interface");
}

/** Warn if an ACL applies to more than one interface, and return whether it does. The user knows of `known`. */
export function warnOfSharing({ subject, warnings }: Form, acl: string, known?: string): boolean {
  if (!isShared(subject, acl)) return false;
  const others = listUsers(usersOf(subject, acl).filter(({ name }) => name !== known));
  warnings.unshift(`ACL ${acl} is shared, so the ${known ? "rule also" : "change"} applies to ${others}.`);
  return true;
}

interface NewRule {
  acl: string[];
  direction: Direction;
  action?: Rule["action"];
  stateful: boolean;
  before?: number;
}

/** Ask the daemon in which of some ACLs a new rule belongs, and at which index. */
export const findPlace = (form: Form, rule: NewRule, topic = "place") =>
  form.lookUp(topic, rule, (topology, query) =>
    body(api.GET("/topologies/{topology}/acls:place", { params: { path: { topology }, query } })),
  );

/** Offer to delete those of some ACLs that lose their last user. */
export function offerUnusedAcls(form: Form, acls: string[], isRemoved: (user: User) => boolean): FileEdit[] {
  const unused = acls.filter((acl) => usersOf(form.subject, acl).every(isRemoved));
  const edits = unused.map((acl): FileEdit => ({ op: "remove", path: ["acls", acl] }));
  return form.offer("acls", "Delete its ACLs too", `Nothing else uses ${listSome(unused)}.`, edits);
}

/** Return a description of a rule, such as "allow in tcp 443 from network web". */
export function describeRule(rule: Rule): string {
  const { action, direction, protocol = "any", ports = [], description } = rule;
  const words = [action, direction, protocol, ports.join(", ")];
  if (rule.icmp_type != null) words.push(`type ${rule.icmp_type}`);
  for (const [kind, name] of Object.entries(rule[peerKey(direction)] ?? {})) {
    if (name === true) words.push(peerKey(direction), kind);
    else if (name)
      words.push(peerKey(direction), ["cidr", "dns"].includes(kind) ? "" : kind, asList(name).join(", "));
  }
  if (rule.stateful === false) words.push("stateless");
  return words.filter((word) => word !== "").join(" ") + (description ? ` · ${description}` : "");
}

/**
 * Ask whether a direction that loses its last rule is open or closed, and return the rule that says so.
 * Nothing is asked if the `removed` rules only blocked all traffic, because their removal is clear enough.
 */
export function askDefaultRule(form: Form, direction: Direction, removed: Rule[], users: string) {
  if (removed.every(({ action }) => action !== "allow") && removed.some(matchesAll)) return undefined;
  const action = form.ask(`default ${direction}`, {
    label: `All ${direction}bound traffic`,
    choices: [
      { value: "deny", label: "closed" },
      { value: "allow", label: "open" },
    ],
    hint: `No ${direction}bound rule allows anything for ${users}. Your choice is added as a rule.`,
    isRequired: true,
  });
  return { direction, action };
}

/** Check whether the rules of a direction only deny a part of the traffic, which the daemon refuses. */
export const onlyDenySome = (rules: Rule[]) =>
  rules.length > 0 && rules.every((rule) => rule.action !== "allow" && !matchesAll(rule));

/** Check whether a rule matches every packet of its direction. */
export function matchesAll(rule: Rule): boolean {
  return (
    (rule.protocol ?? "any") === "any" && !Object.values(rule[peerKey(rule.direction)] ?? {}).some(Boolean)
  );
}
