/** The form that gives a NIC a fixed address. For that, the file must declare the NIC of a joined VM. */

import type { FileEdit } from "../editor/files";
import { asList, type KeyPath, valueAt } from "../editor/yaml_values";
import { type Form, type FormFunction, splitList } from "./form";
import { addressesOf, hasNamesake, listSome, namesOf, type Nic } from "./names";

/** Ask for the addresses. An address without a prefix length gets that of the NIC's present address. */
function askAddresses(form: Form, nic: Nic, path: KeyPath): string[] {
  // The written value can contain "auto", which must not turn into the present address.
  const written = asList(valueAt(form.subject.written, [...path, "ip"]));
  const text = form.ask("ip", {
    label: "Address",
    initial: (written.length ? written : addressesOf(nic)).join(", "),
    hint: "A VM that uses DHCP gets another address only when it asks for a lease again.",
    path: [...path, "ip"],
    isRequired: true,
  });
  const holders = form.subject.interfaces.filter(
    (other) => other !== nic && other.portgroup && other.network === nic.network,
  );
  for (const holder of holders) {
    const taken = addressesOf(holder).find((address) => text.split(/[\s,/]+/).includes(address));
    if (taken)
      form.warnings.push(`VM ${holder.domain} has the address ${taken} now, and would get another one.`);
  }
  const isIpv6 = (address: string) => address.includes(":");
  return splitList(text).map((address) => {
    const prefix = nic.addresses.find((present) => isIpv6(present) === isIpv6(address))?.split("/")[1];
    return address.includes("/") || !/[.:]/.test(address) || !prefix ? address : `${address}/${prefix}`;
  });
}

/** Return the keys of a joined NIC's port group, which a declared NIC does not inherit. */
function settingsOf({ subject, warnings }: Form, nic: Nic): Record<string, unknown> {
  const group = `${nic.network}/${nic.portgroup}`;
  const written = valueAt(subject.written, ["networks", nic.network, "portgroups", nic.portgroup]) ?? {};
  const settings = Object.fromEntries(Object.entries(written).filter(([key]) => key !== "description"));
  if (nic.audit)
    warnings.push(
      `The VM keeps audit mode, so its ACLs block nothing even after the audit of port group ${group} ends.`,
    );
  return settings;
}

/** Return the copies of a rule or an assertion in which an interface takes the place of a port group. */
function copiesOf(item: unknown, group: string, end: string): object[] {
  return ["from", "to"]
    .filter((side) => valueAt(item, [side, "portgroup"]) === group)
    .map((side) => ({ ...(item as object), [side]: { interface: end } }));
}

/**
 * Keep a NIC in the rules and assertions that name its port group. The copies name it as `end`, because
 * NETWORK/DOMAIN would also match the VM's NICs in other port groups.
 */
function askCopies(form: Form, nic: Nic, end: string): FileEdit[] {
  const { topology } = form.subject;
  const group = `${nic.network}/${nic.portgroup}`;
  const lists = [
    ...namesOf(topology.acls).map((acl) => ["acls", acl]),
    ...["never", "always"].map((kind) => ["expect", kind]),
  ];
  const found = lists.flatMap((path) =>
    asList(valueAt(topology, path))
      .map((item, index) => ({ path, number: index + 1, copies: copiesOf(item, group, end) }))
      .filter(({ copies }) => copies.length),
  );
  if (!found.length) return [];
  const names = listSome(
    found.map(({ path: [section, name], number }) =>
      section === "acls" ? `rule ${number} of ACL ${name}` : `assertion ${name} ${number}`,
    ),
  );
  const label = "Copy the rules and assertions that name the port group";
  if (!form.ask("copies", { label, control: "checkbox", initial: "on" })) {
    form.warnings.push(`The VM leaves port group ${group}, and is no longer covered by ${names}.`);
    return [];
  }
  form.warnings.push(`The VM leaves port group ${group}, so it gets its own copy of ${names}.`);
  // An insertion moves the items after it, so the last one comes first.
  return found
    .reverse()
    .flatMap(({ path, number, copies }) =>
      copies.map((value): FileEdit => ({ op: "insert", path, index: number, value })),
    );
}

function declare(form: Form, nic: Nic): FileEdit[] {
  const { nodes = {}, tenants } = form.subject.topology;
  if (hasNamesake(form.subject, nic))
    throw new Error(
      `Several VMs in network ${nic.network} are named ${nic.domain}. Rename one of them first.`,
    );
  const declared = namesOf(nodes).find((name) => {
    const node = nodes[name];
    return node.kind === "vm" && node.domain === nic.domain && node.tenant === nic.tenant;
  });
  const path = ["nodes", declared ?? nic.node, "interfaces", nic.mac];
  const addresses = askAddresses(form, nic, path);
  const keys = {
    network: nic.network,
    ip: addresses.length > 1 ? addresses : addresses[0],
    ...settingsOf(form, nic),
  };
  form.introduction +=
    ` The NIC keeps a copy of the settings of port group ${nic.portgroup}, whose later changes do not reach it.` +
    " If you rename the VM, change its name in the file too.";
  const copies = askCopies(form, nic, `${declared ?? nic.node}:${nic.mac}`);
  if (declared) return [{ op: "add", path, value: { ...keys, bridge: nic.linked_to } }, ...copies];
  const tenant = namesOf(tenants).length > 1 && { tenant: nic.tenant };
  const value = {
    kind: "vm",
    ...tenant,
    domain: nic.domain,
    bridge: nic.linked_to,
    interfaces: { [nic.mac]: keys },
  };
  return [{ op: "add", path: ["nodes", nic.node], value }, ...copies];
}

export const fixAddress =
  (name: string): FormFunction =>
  (form) => {
    const nic = form.subject.interfaces.find((other) => other.name === name);
    if (!nic) throw new Error(`The interface ${name} no longer exists.`);
    form.introduction = `The file reserves the address for this NIC of ${nic.domain} in network ${nic.network}.`;
    if (nic.portgroup) return declare(form, nic);
    const path = ["nodes", nic.node, "interfaces", name.slice(nic.node.length + 1)];
    return [{ op: "set", path: [...path, "ip"], value: askAddresses(form, nic, path) }];
  };
