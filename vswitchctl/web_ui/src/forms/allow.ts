/** The form that allows a blocked packet with a rule at the place where its fate is decided. */

import {
  type Direction,
  describeRule,
  hasRules,
  matchesAll,
  rulesOf,
  usersOf,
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

/**
 * Choose the ACL for a packet that no rule matches, and prefer the ACL that the fewest endpoints share.
 * An ACL without rules for the direction does not qualify, because its first rule would close that direction.
 */
function askAcl(form: Form, nic: Nic, direction: Direction): string {
  const { subject } = form;
  const nicCount = (acl: string) => subject.interfaces.filter(({ acls }) => acls.includes(acl)).length;
  const choices = nic.acls
    .filter((acl) => hasRules(subject, acl, direction))
    .sort((a, b) => nicCount(a) - nicCount(b) || usersOf(subject, a).length - usersOf(subject, b).length);
  if (!choices.length)
    throw new Error(`The ACLs of ${nic.node} no longer restrict ${direction}bound traffic.`);
  return choices.length > 1 ? form.ask("acl", { label: "ACL", choices }) : choices[0];
}

export const allowTraffic =
  (packet: BlockedPacket): FormFunction =>
  (form) => {
    const { direction } = packet;
    const nic = form.subject.interfaces.find(({ name }) => name === packet.interface);
    if (!nic) throw new Error(`The interface ${packet.interface} no longer exists.`);
    const acl = packet.rule ? packet.acl : askAcl(form, nic, direction);
    const rules = rulesOf(form.subject, acl);
    const blocker = packet.rule ? rules.at(packet.rule - 1) : undefined;
    if (
      packet.rule &&
      (!nic.acls.includes(acl) || blocker?.direction !== direction || blocker.action === "allow")
    )
      throw new Error(`ACL ${acl} has changed since the packet was blocked. Trace the packet again.`);

    let index = blocker ? packet.rule - 1 : rules.findLastIndex((rule) => rule.direction === direction) + 1;
    const rule = new Entry(form, ["acls", acl, index]);
    rule.set("direction", direction);
    rule.set("action", "allow");
    const protocol = askMatch(rule, direction, { ...packet, peer: peerOf(form, packet) });
    rule.askDescription();

    // Stateless rules are checked first, so only a stateless rule can override one. SCTP is never tracked.
    if (blocker?.stateful === false || protocol === "sctp") {
      rule.set("stateful", false);
      const firstStateful = rules.findIndex(
        (rule) => rule.direction === direction && rule.stateful !== false,
      );
      if (firstStateful >= 0) {
        index = Math.min(index, firstStateful);
        rule.placeAt(index);
      }
      form.warnings.push("The new rule must be stateless, so the replies may need a rule of their own.");
    }
    const cause = blocker
      ? `Rule ${packet.rule} of ACL ${acl} (${describeRule(blocker)}) blocks this traffic at ${nic.node}.`
      : `No ${direction}bound rule of ${nic.node} allows this traffic.`;
    form.introduction = `${cause} The new rule becomes rule ${index + 1} of ACL ${acl}.`;
    if (blocker && !matchesAll(blocker))
      form.warnings.unshift(
        `The new rule overrides “${describeRule(blocker)}”, which blocks this traffic in particular.`,
      );
    warnOfSharing(form, acl, nic);
    return rule.edits();
  };
