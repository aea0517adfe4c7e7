/** The forms that add, change and delete a network, together with its router and its VLAN IDs. */

import type { FileEdit } from "../editor/files";
import { asList, type KeyPath, valueAt } from "../editor/yaml_values";
import { Entry, type Form, type FormFunction, NUMBER_OR_WORD, splitList, WORDS } from "./form";
import { listSome, namesOf, unusedName } from "./names";
import {
  askAclCopy,
  askHostPort,
  findHostPorts,
  moveAddress,
  offerAclsOf,
  offerRenumbering,
} from "./network_access";

/** The choice that creates a router. It is not a valid name. */
const NEW_ROUTER = "+";

/** Return the first address of each IPv4 subnet, which is the customary address of a gateway. */
function firstAddresses(subnets: string): string {
  return splitList(subnets)
    .flatMap((subnet) => {
      const [, start, last] = /^(\d+\.\d+\.\d+\.)(\d+)\/\d+$/.exec(subnet) ?? [];
      return start ? start + (Number(last) + 1) : [];
    })
    .join(", ");
}

/** Return the place at which a router lists a network. */
function findInRouters({ subject: { written } }: Form, network: string) {
  for (const router of namesOf(valueAt(written, ["routers"]) as object)) {
    const networks = asList(valueAt(written, ["routers", router, "networks"]));
    const index = networks.indexOf(network);
    // A router cannot exist without a network.
    if (index >= 0)
      return { router, path: ["routers", router, ...(networks.length > 1 ? ["networks", index] : [])] };
  }
}

/** If `path` is a whole router, name those of its keys that a form cannot bring back. */
function listLostKeys({ subject }: Form, path: KeyPath): string {
  const keys = path.length === 2 ? namesOf(valueAt(subject.written, path) as object) : [];
  return listSome(keys.filter((key) => !["networks", "through_host", "tenant"].includes(key)));
}

function askRouter(form: Form, network: string, isNew: boolean, sibling = "") {
  const { routers = {} } = form.subject.topology;
  const current = isNew ? undefined : findInRouters(form, network);
  const edits: FileEdit[] = [];
  const isOutside = Object.values(routers).some(({ outside }) => outside === network);
  // An adopted network has its way out in libvirt, which a further network cannot share.
  const needsExit = Boolean(sibling) && !Object.values(routers).some(({ outside }) => outside);
  if (isOutside) return { isRouted: true, edits };
  const exit = { value: NEW_ROUTER, label: "a new one, with NAT through the host" };
  const choices = [{ value: "", label: "none" }, ...namesOf(routers), exit];
  const initial = needsExit ? NEW_ROUTER : (current ?? findInRouters(form, sibling))?.router;
  const isLeft = current && form.answer("router", initial) !== current.router;
  const lost = isLeft && listLostKeys(form, current.path);
  const error = lost
    ? `This is the last network of router ${current.router}, which would be deleted with its ${lost}. ` +
      "Give the router another network first, or delete those settings."
    : undefined;
  const router = form.ask("router", { label: "Router", choices, initial, error, isNarrow: true });
  if (current && router !== current.router) edits.push({ op: "remove", path: current.path });
  if (router === NEW_ROUTER) {
    const path = ["routers", unusedName(network, namesOf(routers))];
    edits.push({ op: "add", path, value: { networks: [network], through_host: true } });
  } else if (router && router !== current?.router)
    edits.push({ op: "insert", path: ["routers", router, "networks"], value: network });
  return { isRouted: Boolean(router), isDetached: current && !router, edits };
}

/** Return the nodes of the file that carry tagged networks. Each LAN is a group, and the uplinks are another. */
function trunkGroups({ subject: { written } }: Form): Map<string, string[]> {
  const keyOf = (node: string, key: string) => valueAt(written, ["nodes", node, key]);
  const nodes = namesOf(valueAt(written, ["nodes"]) as object).filter((node) => keyOf(node, "trunk"));
  return Map.groupBy(nodes, (node) => (keyOf(node, "kind") === "lan" ? `LAN ${node}` : "the uplinks"));
}

const tagPath = (node: string, network: string) => ["nodes", node, "trunk", network];

function askVlans(form: Form, network: string, isNew: boolean): FileEdit[] {
  return [...trunkGroups(form)].flatMap(([place, nodes]) => {
    const tagAt = (node: string) =>
      isNew ? undefined : valueAt(form.subject.written, tagPath(node, network));
    const carriers = nodes.filter(tagAt);
    const tags = new Set(carriers.map(tagAt));
    if (tags.size > 1) return []; // One field cannot show different VLAN IDs.
    const initial = NUMBER_OR_WORD.read([...tags][0]);
    const targets = carriers.length ? carriers : nodes;
    const tag = form.ask(`vlan ${place}`, {
      label: `VLAN ID on ${place}`,
      initial,
      hint: "Leave it empty to keep the network off this trunk.",
      path: tagPath(targets[0], network),
    });
    const value = NUMBER_OR_WORD.write(tag, false);
    return tag === initial
      ? []
      : targets.map((node): FileEdit => ({ op: "set", path: tagPath(node, network), value }));
  });
}

function warnOfJoinedVms({ subject, warnings }: Form, network: string): void {
  const joined = subject.interfaces.filter((nic) => nic.network === network && nic.portgroup);
  if (joined.length)
    warnings.push(
      `These VMs lose their connection to the network: ${listSome(joined.map((nic) => nic.domain))}.`,
    );
}

/** If the tenant has a network for VMs, the `sibling`, then a new network is proposed to be one too. */
function askNetwork(network: Entry, name: string, isNew: boolean, sibling?: string): FileEdit[] {
  const { form } = network;
  const subnets = network.ask("subnets", { label: "Subnets", hint: "For example 10.1.0.0/24" }, WORDS);
  const { isRouted, isDetached, edits } = askRouter(form, name, isNew, sibling);
  form.fields.find(({ id }) => id === "subnets")!.isRequired = isRouted;
  const [former = "", next = ""] = [WORDS.read(network.get("subnets")), subnets].map((text) =>
    splitList(text).find((subnet) => !subnet.includes(":")),
  );
  const move = (address: string) => moveAddress(address, former, next);
  const gateway = { label: "Gateway", initial: firstAddresses(subnets), isRequired: true, isNarrow: true };
  const proposed = asList(network.get("gateway")).map(String).map(move).join(", ");
  if (isDetached) network.drop("gateway");
  else if (isRouted || proposed)
    network.ask("gateway", { ...gateway, proposed, isRequired: isRouted }, WORDS);
  if (!isNew) edits.push(...offerRenumbering(form, name, move));
  const vlans = askVlans(form, name, isNew);
  const initial = sibling && "on";
  network.askFlag("dhcp", { label: "Serve DHCP and DNS", initial });
  const canJoin = network.askFlag("libvirt", { label: "Let VMs join the network in libvirt", initial });
  if (!canJoin && !isNew) warnOfJoinedVms(form, name);
  if (sibling && subnets) edits.push(...askHostPort(form, name, sibling));
  if (sibling && canJoin) edits.push(...askAclCopy(network, name, sibling));
  network.askDescription();
  return [...network.edits(), ...edits, ...vlans];
}

function findNetwork(form: Form, name: string): Entry {
  const network = form.existing(["networks", name], `Network ${name}`);
  if (valueAt(form.subject.written, network.path) === undefined)
    throw new Error(`The file does not declare network ${name}. A router with through_host creates it.`);
  return network;
}

export const addNetwork = (): FormFunction => (form) => {
  const name = form.askName(["networks"], { label: "Name" });
  const network = new Entry(form, ["networks", name]);
  const tenants = namesOf(form.subject.topology.tenants);
  const tenant =
    tenants.length > 1 ? network.ask("tenant", { label: "Tenant", choices: tenants }) : tenants[0];
  const { networks = {} } = form.subject.topology;
  const sibling = namesOf(networks).find(
    (other) => networks[other].libvirt && networks[other].tenant === tenant,
  );
  return askNetwork(network, name, true, sibling);
};

export const changeNetwork =
  (name: string): FormFunction =>
  (form) => {
    const network = findNetwork(form, name);
    if (!network.get("adopted")) return askNetwork(network, name, false);
    form.introduction = `Network ${name} is adopted, so change its subnets, gateway and DHCP service in libvirt or on its LAN.`;
    const { edits } = askRouter(form, name, false);
    const vlans = askVlans(form, name, false);
    network.askDescription();
    return [...network.edits(), ...edits, ...vlans];
  };

export const deleteNetwork =
  (name: string): FormFunction =>
  (form) => {
    const { path } = findNetwork(form, name);
    const { written } = form.subject;
    warnOfJoinedVms(form, name);
    const tags = [...trunkGroups(form).values()].flat().map((node) => tagPath(node, name));
    const inRouter = findInRouters(form, name);
    const paths = [path, ...findHostPorts(form.subject, name)];
    if (inRouter) paths.push(inRouter.path);
    const lost = inRouter && listLostKeys(form, inRouter.path);
    if (lost)
      form.warnings.push(
        `Router ${inRouter.router} has no other network, so it is deleted with its ${lost}.`,
      );
    paths.push(...tags.filter((tag) => valueAt(written, tag)));
    return [...paths.map((path): FileEdit => ({ op: "remove", path })), ...offerAclsOf(form, name)];
  };
