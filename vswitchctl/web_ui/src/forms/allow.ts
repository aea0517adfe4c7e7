/** The form that allows a blocked packet with a rule at the place where its fate is decided. */

import type { FileEdit } from "../editor/files";
import { asList, valueAt } from "../editor/yaml_values";
import {
  type Direction,
  describeRule,
  findPlace,
  hasRules,
  isShared,
  matchesAll,
  rulesOf,
  warnOfSharing,
} from "./acl_facts";
import { freeAddressOf } from "./fixed_address";
import { Entry, type Form, type FormFunction, type Subject } from "./form";
import { addressesOf, hasNamesake, listSome, namesOf, type Nic, referenceTo, unusedName } from "./names";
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
  if (isNamed) return { kind: "interface", name: referenceTo(nic) };
  return { kind: peerAddress ? "cidr" : "interface", name: peerAddress };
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

/** List the ACLs and assertions that name a port group. They do not cover a VM that the file declares. */
function listReferences({ topology }: Subject, group: string): string[] {
  const namesGroup = (items: unknown) =>
    asList(items).some((item) => ["from", "to"].some((side) => valueAt(item, [side, "portgroup"]) === group));
  const acls = namesOf(topology.acls).filter((acl) => namesGroup(valueAt(topology, ["acls", acl])));
  const isAsserted = ["never", "always"].some((kind) => namesGroup(valueAt(topology, ["expect", kind])));
  return [...acls.map((acl) => `ACL ${acl}`), ...(isAsserted ? ["an assertion"] : [])];
}

/** Offer a new ACL for this interface alone if `acl` is shared, and return its name if the user wants it. */
function askOwnAcl(form: Form, nic: Nic, acl: string, isLast: boolean): string {
  if (!isShared(form.subject, acl)) return "";
  const group = `${nic.network}/${nic.portgroup}`;
  const references = nic.portgroup ? listReferences(form.subject, group) : [];
  if (references.length) {
    form.warnings.push(
      `To allow it only at ${nic.node}, that VM would have to leave port group ${group}, ` +
        `which is named by ${listSome(references)}.`,
    );
    return "";
  }
  const name = unusedName(`${nic.node}-own`, namesOf(form.subject.topology.acls));
  const hint = `The rule goes into the new ACL ${name}, which is checked ${isLast ? "after" : "before"} ACL ${acl}.`;
  return form.ask("own", { label: `Allow it only at ${nic.node}`, control: "checkbox", hint }) && name;
}

/** Only a declared NIC can have ACLs of its own, so a joined one is declared with its port group's settings. */
function giveAcls(form: Form, nic: Nic, acls: string[]): FileEdit[] {
  const device = nic.name.slice(nic.node.length + 1);
  if (!nic.portgroup)
    return [{ op: "set", path: ["nodes", nic.node, "interfaces", device, "acls"], value: acls }];
  const { topology, written } = form.subject;
  const group = valueAt(written, ["networks", nic.network, "portgroups", nic.portgroup]) as object;
  const ip = nic.addresses.length ? nic.addresses : undefined;
  const interfaces = { [device]: { network: nic.network, ip, ...group, description: undefined, acls } };
  const tenant = namesOf(topology.tenants).length > 1 ? nic.tenant : undefined;
  form.warnings.push(
    `The file now declares VM ${nic.domain} with the settings of port group ${nic.portgroup}. ` +
      "Later changes of that group's settings, and new rules that name the group, do not cover this VM.",
  );
  const value = { kind: "vm", domain: nic.domain, tenant, bridge: nic.linked_to, interfaces };
  return [...freeAddressOf(form, nic), { op: "add", path: ["nodes", nic.node], value }];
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

    const ownAcl = askOwnAcl(form, nic, acl, !blocker);
    const rule = new Entry(form, ownAcl ? ["acls", ownAcl, 0] : ["acls", acl, rules.length]);
    rule.set("direction", direction);
    rule.set("action", "allow");
    const protocol = askMatch(rule, direction, { ...packet, peer: peerOf(form, packet) });
    rule.askDescription();

    // Stateless rules are checked first, so only a stateless rule can override one. SCTP is never tracked.
    const stateful = blocker?.stateful !== false && protocol !== "sctp";
    const index = ownAcl
      ? 0
      : (findPlace(form, { acl: [acl], direction, stateful, before })?.index ?? rules.length);
    rule.placeAt(index);
    if (!stateful) {
      rule.set("stateful", false);
      form.warnings.push("The new rule must be stateless, so the replies may need a rule of their own.");
    }
    const cause = blocker
      ? `Rule ${before! + 1} of ACL ${acl} (${describeRule(blocker)}) blocks this traffic at ${nic.node}.`
      : `No ${direction}bound rule of ${nic.node} allows this traffic.`;
    form.introduction = `${cause} The new rule becomes rule ${index + 1} of ACL ${ownAcl || acl}.`;
    if (blocker && !matchesAll(blocker))
      form.warnings.unshift(
        `The new rule overrides “${describeRule(blocker)}”, which blocks this traffic in particular.`,
      );
    if (ownAcl) {
      // Without a blocking rule, the exception comes last, so that it overrides no denial.
      const acls = nic.acls.toSpliced(blocker ? nic.acls.indexOf(acl) : nic.acls.length, 0, ownAcl);
      return [{ op: "add", path: ["acls", ownAcl], value: [rule.value] }, ...giveAcls(form, nic, acls)];
    }
    warnOfSharing(form, acl, nic.name);
    return rule.edits();
  };
