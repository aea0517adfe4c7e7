/** The ACL rule that a port forward needs, which its form offers in the same change. */

import type { FileEdit } from "../editor/files";
import { hasRules, type Rule, rulesOf, usersOf, warnOfSharing } from "./acl_facts";
import { type Form, NUMBER_OR_WORD, type Subject } from "./form";
import { listSome, type Nic } from "./names";

/** The place at which a forward ends. A VM that has not joined yet has no `nic`. */
export interface Receiver {
  acls: readonly string[];
  ports: string;
  nic?: Nic;
}

function covers(rule: Rule, protocol: string, ports: string): boolean {
  const [first, last = first] = ports.split("-").map(Number);
  const contains = (range: string | number) => {
    const [low, high = low] = String(range).split("-").map(Number);
    return low <= first && last <= high;
  };
  const hasProtocol = [protocol, "any"].includes(String(rule.protocol ?? "any"));
  return rule.direction === "in" && hasProtocol && (!rule.ports?.length || rule.ports.some(contains));
}

const isForEveryClient = ({ from }: Rule) => from?.outside || !Object.values(from ?? {}).some(Boolean);

/**
 * Find the place for the missing rule, after the rules that block particular clients.
 * `isDeliberate` is true if the ACLs close this very port, or open it only to some addresses.
 */
function findGap(subject: Subject, { acls, ports }: Receiver, protocol: string) {
  const inbound = acls.filter((acl) => hasRules(subject, acl, "in"));
  const relevant = inbound
    .flatMap((acl) => rulesOf(subject, acl).map((rule, index) => ({ acl, index, rule })))
    .filter(({ rule }) => covers(rule, protocol, ports));
  const deciding = relevant.find(({ rule }) => isForEveryClient(rule));
  if (!inbound.length || deciding?.rule.action === "allow") return undefined;
  // A stateless rule would need another for the replies, so it is left to the warning of the review.
  if (protocol === "sctp" || deciding?.rule.stateful === false) return undefined;
  const isLimited = relevant.some(
    ({ rule }) => rule.action === "allow" && (rule.from?.cidr || rule.from?.group),
  );
  const isDeliberate = isLimited || Boolean(deciding?.rule.ports?.length);
  if (deciding) return { acl: deciding.acl, index: deciding.index, isDeliberate };
  const lastBlocking = relevant.findLast(({ rule }) => rule.action !== "allow");
  const [acl] = inbound
    .slice(lastBlocking ? inbound.indexOf(lastBlocking.acl) : 0)
    .sort((a, b) => usersOf(subject, a).length - usersOf(subject, b).length);
  const index = rulesOf(subject, acl).findLastIndex((rule) => rule.direction === "in") + 1;
  return { acl, index, isDeliberate };
}

export function askForwardRules(form: Form, receivers: Receiver[], protocol: string): FileEdit[] {
  const found = receivers.flatMap((receiver) => {
    const gap = /^\d+(-\d+)?$/.test(receiver.ports) && findGap(form.subject, receiver, protocol);
    return gap ? { ...receiver, ...gap } : [];
  });
  const gaps = [...new Map(found.map((gap) => [`${gap.acl} ${gap.ports}`, gap])).values()];
  if (!gaps.length) return [];
  const rules = listSome(gaps.map(({ acl, ports }) => `${protocol} ${ports} in ACL ${acl}`));
  const isWanted = form.ask("rule", {
    label: "Allow this port from the outside",
    control: "checkbox",
    initial: found.some((gap) => gap.isDeliberate) ? "" : "on",
    hint: `The target's ACLs do not admit every client. This adds a rule for ${rules}.`,
  });
  if (!isWanted) return [];
  for (const { acl, nic } of gaps) warnOfSharing(form, acl, nic);
  // An insertion moves the rules after it, so the last one comes first.
  gaps.sort((a, b) => b.index - a.index);
  return gaps.map(({ acl, index, ports }) => ({
    op: "insert",
    path: ["acls", acl],
    index,
    value: {
      direction: "in",
      action: "allow",
      protocol,
      ports: NUMBER_OR_WORD.write(ports, true),
      from: "outside",
    },
  }));
}
