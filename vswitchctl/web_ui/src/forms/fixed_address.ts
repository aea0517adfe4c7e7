/** The form that gives a NIC a fixed address: in its network if the VM has joined, and otherwise in its node. */

import type { FileEdit } from "../editor/files";
import { asList, type KeyPath, valueAt } from "../editor/yaml_values";
import { type Form, type FormFunction, splitList, type Subject } from "./form";
import { addressesOf, hasNamesake, namesOf, type Nic } from "./names";

const RENEWAL = "A VM that uses DHCP gets another address only when it asks for a lease again.";

function askAddresses(form: Form, nic: Nic, path: KeyPath, hint: string, isRequired: boolean): string[] {
  // The written value can contain "auto", which must not turn into the present address.
  const written = asList(valueAt(form.subject.written, path));
  const initial = (written.length ? written : addressesOf(nic)).join(", ");
  const text = form.ask("ip", { label: "Address", initial, hint, path, isRequired });
  const holders = form.subject.interfaces.filter(
    (other) => other !== nic && other.portgroup && other.network === nic.network,
  );
  for (const holder of holders) {
    const taken = addressesOf(holder).find((address) => text.split(/[\s,/]+/).includes(address));
    if (taken)
      form.warnings.push(`VM ${holder.domain} has the address ${taken} now, and would get another one.`);
  }
  return splitList(text);
}

/** Give an address without a prefix length that of the NIC's present address. */
function withPrefixLength(nic: Nic, address: string): string {
  const isIpv6 = (text: string) => text.includes(":");
  const prefix = nic.addresses.find((present) => isIpv6(present) === isIpv6(address))?.split("/")[1];
  return address.includes("/") || !/[.:]/.test(address) || !prefix ? address : `${address}/${prefix}`;
}

/** Return an entry of a network's `addresses` as the file has it, whose MAC address may be in capitals. */
function asWritten({ written }: Subject, network: string, entry: string): string {
  const names = namesOf(valueAt(written, ["networks", network, "addresses"]) as object);
  return names.find((name) => name.replace(/(:\w\w){6}$/, (mac) => mac.toLowerCase()) === entry) ?? entry;
}

export const freeAddress =
  (network: string, entry: string): FormFunction =>
  ({ subject }) => [
    { op: "remove", path: ["networks", network, "addresses", asWritten(subject, network, entry)] },
  ];

/** Return the NIC's entry in the network's `addresses`. A new one has the MAC address only if it needs it. */
function entryOf({ subject }: Form, nic: Nic): string {
  const entries = subject.topology.networks?.[nic.network].addresses ?? {};
  const withMac = `${nic.domain}:${nic.mac}`;
  if (withMac in entries) return asWritten(subject, nic.network, withMac);
  const assigned = asList(valueAt(entries, [nic.domain])).map((address) => String(address).split("/")[0]);
  const isSibling = (other: Nic) => other !== nic && other.node === nic.node && other.network === nic.network;
  const hasEntry = addressesOf(nic).some((address) => assigned.includes(address));
  return hasEntry || !subject.interfaces.some(isSibling) ? nic.domain : withMac;
}

/** Remove the NIC's entry from the network's `addresses`, if it has one. A declared NIC must have none. */
export function freeAddressOf(form: Form, nic: Nic): FileEdit[] {
  const path = ["networks", nic.network, "addresses", entryOf(form, nic)];
  return valueAt(form.subject.written, path) === undefined ? [] : [{ op: "remove", path }];
}

function assignByName(form: Form, nic: Nic): FileEdit[] {
  if (hasNamesake(form.subject, nic))
    throw new Error(
      `Several VMs in network ${nic.network} are named ${nic.domain}. Rename one of them first.`,
    );
  form.introduction =
    `Network ${nic.network} keeps the address for the name ${nic.domain}, even if you create the VM again. ` +
    `The NIC stays in port group ${nic.portgroup}.`;
  const path = ["networks", nic.network, "addresses", entryOf(form, nic)];
  const hasEntry = valueAt(form.subject.written, path) !== undefined;
  const hint = hasEntry ? `${RENEWAL} Leave the field empty for an automatic address.` : RENEWAL;
  const addresses = askAddresses(form, nic, path, hint, !hasEntry);
  return [{ op: "set", path, value: addresses.length > 1 ? addresses : (addresses[0] ?? null) }];
}

export const fixAddress =
  (name: string): FormFunction =>
  (form) => {
    const nic = form.subject.interfaces.find((other) => other.name === name);
    if (!nic) throw new Error(`The interface ${name} no longer exists.`);
    if (nic.portgroup) return assignByName(form, nic);
    form.introduction = `The file reserves the address for this NIC of ${nic.domain} in network ${nic.network}.`;
    const path = ["nodes", nic.node, "interfaces", name.slice(nic.node.length + 1), "ip"];
    const addresses = askAddresses(form, nic, path, RENEWAL, true);
    return [{ op: "set", path, value: addresses.map((address) => withPrefixLength(nic, address)) }];
  };
