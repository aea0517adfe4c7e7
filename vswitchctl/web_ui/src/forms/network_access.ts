/** Give a new network for VMs the host port and the ACLs that an existing one, its sibling, has. */

import ipaddr from "ipaddr.js";
import type { FileEdit } from "../editor/files";
import { asList, type KeyPath, valueAt } from "../editor/yaml_values";
import { offerUnusedAcls, peerKey, rulesOf } from "./acl_facts";
import type { Entry, Form, Subject } from "./form";
import { listSome, namesOf, unusedName } from "./names";

/** IFNAMSIZ of Linux, without the final zero. */
const MAX_DEVICE_NAME = 15;

const keysAt = (data: unknown, path: KeyPath) => namesOf(valueAt(data, path) as object);

/** Return the devices of the host ports that have the key `bridge`, which links each of their devices. */
function hostDevices({ written }: Subject) {
  const keyOf = (node: string, key: string) => valueAt(written, ["nodes", node, key]);
  return keysAt(written, ["nodes"])
    .filter((node) => keyOf(node, "kind") === "host-port" && keyOf(node, "bridge"))
    .flatMap((node) => {
      const parent = ["nodes", node, "interfaces"];
      return keysAt(written, parent).map((name) => ({
        parent,
        name,
        network: valueAt(written, [...parent, name, "network"]),
      }));
    });
}

/** Return the bridge of an adopted network, which the host reaches through its Linux bridge instead of a port. */
function bridgeOfAdopted({ written }: Subject, network: string): unknown {
  const keyOf = (node: string, key: string) => valueAt(written, ["nodes", node, key]);
  const linuxBridge = keysAt(written, ["nodes"]).find(
    (node) => keyOf(node, "external") && keyOf(node, "network") === network,
  );
  if (linuxBridge) return keyOf(linuxBridge, "bridge");
  const isAdopted = valueAt(written, ["networks", network, "adopted"]);
  return isAdopted && keysAt(written, ["nodes"]).find((node) => keyOf(node, "kind") === "bridge");
}

export function askHostPort(form: Form, network: string, sibling: string): FileEdit[] {
  const devices = hostDevices(form.subject);
  const models = devices.filter((device) => device.network === sibling);
  const bridge = bridgeOfAdopted(form.subject, sibling);
  const question = { label: "Let the host connect to the VMs", control: "checkbox", initial: "on" } as const;
  if (!(models.length || bridge) || !form.ask("host port", question)) return [];
  const taken = [...devices.map(({ name }) => name), ...namesOf(form.subject.topology.nodes)];
  const name = unusedName(`host-${network}`, taken, MAX_DEVICE_NAME);
  const device = { network, ip: "auto" };
  if (models.length)
    return models.map(({ parent }) => ({ op: "set", path: [...parent, name], value: device }));
  return [
    {
      op: "add",
      path: ["nodes", name],
      value: { kind: "host-port", bridge, interfaces: { [name]: device } },
    },
  ];
}

/** Offer a copy of the sibling's rules, in which those about the sibling are about the new network. */
export function askAclCopy(entry: Entry, network: string, sibling: string): FileEdit[] {
  const { subject } = entry.form;
  const acls = subject.topology.networks?.[sibling].portgroups?.default?.acls ?? [];
  const question = {
    label: `Copy the ACL rules of network ${sibling}`,
    control: "checkbox",
    initial: "on",
  } as const;
  if (!acls.length || !entry.form.ask("acl", question)) return [];
  const rules = acls.flatMap((acl) =>
    rulesOf(subject, acl).map((rule, index) => {
      const written = asList(valueAt(subject.written, ["acls", acl]))[index] as object;
      const key = peerKey(rule.direction);
      return rule[key]?.network === sibling ? { ...written, [key]: { network } } : written;
    }),
  );
  const name = unusedName(network, namesOf(subject.topology.acls));
  entry.set("portgroups", { default: { acls: name } });
  return [{ op: "add", path: ["acls", name], value: rules }];
}

/** Return the host's devices in a network. */
export function findHostPorts(subject: Subject, network: string): KeyPath[] {
  const devices = hostDevices(subject).filter((device) => device.network === network);
  return devices.map(({ parent, name }) => {
    const isOnlyDevice = keysAt(subject.written, parent).length === 1;
    return isOnlyDevice ? parent.slice(0, -1) : [...parent, name];
  });
}

/** Offer to delete the ACLs that the forms have named after a network or its port groups. */
export function offerAclsOf(form: Form, network: string): FileEdit[] {
  const { networks = {}, acls } = form.subject.topology;
  const stems = [network, ...namesOf(networks[network].portgroups).map((group) => `${group}-rest`)];
  const ofNetwork = ({ name }: { name: string }) => name.startsWith(`${network}/`);
  const used = form.subject.users.filter(ofNetwork).flatMap((user) => user.acls);
  const isNamed = (acl: string) =>
    acl === network || (used.includes(acl) && stems.some((stem) => acl.startsWith(stem)));
  return offerUnusedAcls(form, namesOf(acls).filter(isNamed), ofNetwork);
}

/** Return the address that has the same place in the IPv4 subnet `next` as `text` has in `former`. */
export function moveAddress(text: string, former: string, next: string): string {
  const [address, length] = text.split("/");
  if (!ipaddr.IPv4.isValidFourPartDecimal(address) || ![former, next].every(isIpv4Subnet)) return text;
  if (!ipaddr.IPv4.parse(address).match(ipaddr.IPv4.parseCIDR(former))) return text;
  const [start, prefix] = ipaddr.IPv4.parseCIDR(next);
  const mask = ipaddr.IPv4.subnetMaskFromPrefixLength(Math.max(prefix, Number(former.split("/")[1]))).octets;
  const octets = ipaddr.IPv4.parse(address).octets.map(
    (octet, index) => start.octets[index] | (octet & ~mask[index]),
  );
  return octets.join(".") + (length ? `/${prefix}` : "");
}

const isIpv4Subnet = (text: string) => ipaddr.IPv4.isValidCIDRFourPartDecimal(text);

/** Offer to move the addresses that the file gives to the members of a network. */
export function offerRenumbering(form: Form, network: string, move: (address: string) => string): FileEdit[] {
  const { written } = form.subject;
  const pathsBelow = (parent: KeyPath) => keysAt(written, parent).map((key) => [...parent, key]);
  const interfaces = pathsBelow(["nodes"])
    .flatMap((node) => pathsBelow([...node, "interfaces"]))
    .filter((path) => valueAt(written, [...path, "network"]) === network);
  const paths = [
    ...interfaces.map((path) => [...path, "ip"]),
    ...pathsBelow(["networks", network, "addresses"]),
  ];
  const edits = paths.flatMap((path): FileEdit[] => {
    const former = asList(valueAt(written, path)).map(String);
    const moved = former.map(move);
    return moved.join() === former.join()
      ? []
      : [{ op: "set", path, value: moved.length > 1 ? moved : moved[0] }];
  });
  const hint = `They become ${listSome(edits.map(({ value }) => String(value)))}.`;
  return form.offer("renumber", "Move the fixed addresses to the new subnet", hint, edits);
}
