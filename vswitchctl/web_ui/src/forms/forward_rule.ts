/** The ACL rules of a port forward, which its forms offer to add and to delete in the same change. */

import { api, body, type Schemas } from "../api/client";
import type { FileEdit } from "../editor/files";
import { rulesOf, warnOfSharing } from "./acl_facts";
import { type Form, NUMBER_OR_WORD } from "./form";
import { listSome } from "./names";

export interface ForwardQuery {
  router: string;
  to: string[];
  /** A floating IP has no port. */
  port?: string;
  protocol?: Schemas["Forward"]["protocol"];
  /** The index of the forward, if the router has it already. */
  replaces?: number;
}

type Place = Schemas["ForwardRule"];

function isComplete({ to, port }: ForwardQuery): boolean {
  const [first, last = first, ...rest] = (port ?? "1")
    .split("-")
    .map((text) => (/^\d+$/.test(text) ? +text : 0));
  return to.some(Boolean) && !rest.length && 0 < first && first <= last && last <= 65535;
}

export function lookUpRules(form: Form, topic: string, forward?: ForwardQuery) {
  if (!forward || !isComplete(forward)) return undefined;
  return form.lookUp(topic, forward, (topology, query) =>
    body(api.GET("/topologies/{topology}/forwards:rules", { params: { path: { topology }, query } })),
  );
}

/** Warn of the targets that no ACL guards. `exposed` is what NAT opens on them. */
export function warnOfUnguarded(
  form: Form,
  rules: Schemas["ForwardRules"] | undefined,
  exposed: string,
): void {
  const names = listSome(rules?.unguarded ?? []);
  if (names)
    form.warnings.push(
      `No enforced ACL denies inbound traffic to ${names} by default, so the outside can reach ${exposed}.`,
    );
}

/** Offer the rules that the forward `next` lacks, and the deletion of those that only `former` needs. */
export function askForwardRules(form: Form, former?: ForwardQuery, next?: ForwardQuery): FileEdit[] {
  // An unchanged forward keeps its rules, and must not open the port unless the user asks for that.
  const isSame = JSON.stringify(former) === JSON.stringify(next);
  const wanted = lookUpRules(form, "next", next);
  const replaced = isSame ? undefined : lookUpRules(form, "former", former);
  const { missing = [], own: kept = [] } = wanted ?? {};
  const isKept = ({ acl, index }: Place) => kept.some((rule) => rule.acl === acl && rule.index === index);
  const needless = replaced?.own.filter((rule) => !isKept(rule)) ?? [];
  const describe = (places: Place[], forward?: ForwardQuery) =>
    listSome(places.map(({ acl, ports }) => `${forward?.protocol} ${ports} in ACL ${acl}`));
  warnOfUnguarded(form, wanted, "the target port");

  const additions = form.offer(
    "rule",
    "Allow this port from the outside",
    `The target's ACLs do not admit every client. This adds a rule for ${describe(missing, next)}.`,
    missing.map(({ acl, index, ports }) => {
      const match = { protocol: next?.protocol, ports: NUMBER_OR_WORD.write(ports, true), from: "outside" };
      return {
        op: "insert",
        path: ["acls", acl],
        index,
        value: { direction: "in", action: "allow", ...match },
      };
    }),
    !isSame && !missing.some(({ overrides }) => overrides),
  );
  if (additions.length) for (const { acl } of missing) warnOfSharing(form, acl);

  const removals = form.offer(
    "former rule",
    "Delete the rule that allowed the port",
    `No other forward needs the rule for ${describe(needless, former)}. If it stays, the port remains open.`,
    needless.map(({ acl, index }) => {
      const inbound = rulesOf(form.subject, acl).filter(({ direction }) => direction === "in");
      const ofAcl = needless.filter((rule) => rule.acl === acl);
      const staysEmpty = inbound.length === ofAcl.length && !additions.some(({ path }) => path[1] === acl);
      const path = ["acls", acl, index];
      // An ACL without inbound rules would admit everything.
      return staysEmpty
        ? { op: "set", path, value: { direction: "in", action: "deny" } }
        : { op: "remove", path };
    }),
  );
  // An edit moves the rules after it, so the last one comes first.
  const indexOf = (edit: FileEdit) => edit.index ?? Number(edit.path[2]);
  return [...removals, ...additions].sort((a, b) => indexOf(b) - indexOf(a));
}
