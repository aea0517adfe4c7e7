/** Give a new network for VMs the host port and the ACLs that an existing one, its sibling, has. */

import type { FileEdit } from "../editor/files";
import { asList, type KeyPath, valueAt } from "../editor/yaml_values";
import { peerKey, rulesOf, usersOf } from "./acl_facts";
import type { Entry, Form, Subject } from "./form";
import { namesOf, unusedName } from "./names";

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
  return linuxBridge && keyOf(linuxBridge, "bridge");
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

/** Return the host's devices in a network, and the ACL of its name if nothing else uses that. */
export function findAccessOf(subject: Subject, network: string): KeyPath[] {
  const devices = hostDevices(subject).filter((device) => device.network === network);
  const paths: KeyPath[] = devices.map(({ parent, name }) => {
    const isOnlyDevice = keysAt(subject.written, parent).length === 1;
    return isOnlyDevice ? parent.slice(0, -1) : [...parent, name];
  });
  const acls = subject.topology.networks?.[network].portgroups?.default?.acls ?? [];
  if (acls.includes(network) && usersOf(subject, network).length === 1) paths.push(["acls", network]);
  return paths;
}
