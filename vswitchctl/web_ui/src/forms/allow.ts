/** The form that allows a blocked packet with a rule at the place where its fate is decided. */

import {
  type Direction,
  describeRule,
  findPlace,
  hasRules,
  matchesAll,
  rulesOf,
  warnOfSharing,
} from "./acl_facts";
import { Entry, type Form, type FormFunction } from "./form";
import { addressesOf, hasNamesake, type Nic, referenceTo } from "./names";
import { askMatch } from "./rules";
import type { Observed, Peer } from "./traffic_fields";

/** A packet as the ACLs that block it see it, that is, after any NAT. */
export interface BlockedPacket extends Observed {
  /** The interface whose ACLs block the packet. */
  interface: string;
  direction: Direction;
  /** The deciding rule. The number is 0 if no rule matches. */
  acl: string;
  rule: number;
  /** The other side of the connection. Either text is empty if it is unknown. */
  peerInterface: string;
  peerAddress: string;
}

/** Name the peer by its interface only if the packet has that interface's address, which NAT may replace. */
function peerOf({ subject }: Form, { peerInterface, peerAddress }: BlockedPacket): Peer {
  const nic = subject.interfaces.find(({ name }) => name === peerInterface);
  const isNamed =
    nic && !hasNamesake(subject, nic) && (!peerAddress || addressesOf(nic).includes(peerAddress));
  return isNamed ? { kind: "interface", name: referenceTo(nic) } : { kind: "cidr", name: peerAddress };
}

/** Choose the ACL for a packet that no rule matches. A first rule would close the direction for all its users. */
function askAcl(form: Form, nic: Nic, direction: Direction): string {
  const choices = nic.acls.filter((acl) => hasRules(form.subject, acl, direction));
  if (!choices.length)
    throw new Error(`The ACLs of ${nic.node} no longer restrict ${direction}bound traffic.`);
  if (choices.length === 1) return choices[0];
  const initial = findPlace(form, { acl: choices, direction, stateful: true }, "acl")?.acl;
  return form.ask("acl", { label: "ACL", choices, initial });
}

export const allowTraffic =
  (packet: BlockedPacket): FormFunction =>
  (form) => {
    const { direction } = packet;
    const nic = form.subject.interfaces.find(({ name }) => name === packet.interface);
    if (!nic) throw new Error(`The interface ${packet.interface} no longer exists.`);
    const acl = packet.rule ? packet.acl : askAcl(form, nic, direction);
    const rules = rulesOf(form.subject, acl);
    const before = packet.rule ? form.follow(["acls", acl], packet.rule - 1, "The blocking rule") : undefined;
    const blocker = before === undefined ? undefined : rules.at(before);
    if (
      packet.rule &&
      (!nic.acls.includes(acl) || blocker?.direction !== direction || blocker.action === "allow")
    )
      throw new Error(`ACL ${acl} has changed since the packet was blocked. Trace the packet again.`);

    const rule = new Entry(form, ["acls", acl, rules.length]);
    rule.set("direction", direction);
    rule.set("action", "allow");
    const protocol = askMatch(rule, direction, { ...packet, peer: peerOf(form, packet) });
    rule.askDescription();

    // Stateless rules are checked first, so only a stateless rule can override one. SCTP is never tracked.
    const stateful = blocker?.stateful !== false && protocol !== "sctp";
    const index = findPlace(form, { acl: [acl], direction, stateful, before })?.index ?? rules.length;
    rule.placeAt(index);
    if (!stateful) {
      rule.set("stateful", false);
      form.warnings.push("The new rule must be stateless, so the replies may need a rule of their own.");
    }
    const cause = blocker
      ? `Rule ${before! + 1} of ACL ${acl} (${describeRule(blocker)}) blocks this traffic at ${nic.node}.`
      : `No ${direction}bound rule of ${nic.node} allows this traffic.`;
    form.introduction = `${cause} The new rule becomes rule ${index + 1} of ACL ${acl}.`;
    if (blocker && !matchesAll(blocker))
      form.warnings.unshift(
        `The new rule overrides “${describeRule(blocker)}”, which blocks this traffic in particular.`,
      );
    warnOfSharing(form, acl, nic.name);
    return rule.edits();
  };
