/** The forms that add, change and delete port forwards and floating IPs. */

import type { Schemas } from "../api/client";
import type { FileEdit } from "../editor/files";
import { asList, valueAt } from "../editor/yaml_values";
import { matchesAll, rulesOf } from "./acl_facts";
import { Entry, type Form, type FormFunction, NUMBER_OR_WORD, type Subject, withDefault } from "./form";
import { askForwardRules, type Receiver } from "./forward_rule";
import { addressesOf, endpointChoices, listSome, namesOf, type Nic, referenceTo } from "./names";

type NatRow = Pick<Schemas["NatView"], "router" | "address" | "protocol" | "port">;

/** A target with an optional port. The last group of a MAC address is no port. */
const TARGET = /^(.*?(?:(?::[0-9a-f]{2}){6})?)(?::(\d+))?$/i;

function askRouter(form: Form, fixedRouter?: string): string {
  const { routers = {} } = form.subject.topology;
  const choices = namesOf(routers).filter((name) => routers[name].outside);
  if (fixedRouter ? !choices.includes(fixedRouter) : !choices.length)
    throw new Error("NAT needs a router with the key outside or through_host. Add that key in the editor.");
  return fixedRouter ?? form.ask("router", { label: "Router", choices });
}

function nicsBehind({ subject }: Form, router: string): Nic[] {
  const networks = asList(valueAt(subject.topology, ["routers", router, "networks"]));
  return subject.interfaces.filter((nic) => networks.includes(nic.network));
}

/** Put the network before the bare name of a joined VM, as the file requires, unless the name is ambiguous. */
function completeTarget(form: Form, router: string, target: string): string {
  const [, name] = TARGET.exec(target)!;
  const named = nicsBehind(form, router).filter((nic) => [nic.node, nic.domain].includes(name));
  const isOneVm =
    new Set(named.map(referenceTo)).size === 1 && named[0].portgroup && named[0].domain === name;
  return isOneVm ? `${named[0].network}/${target}` : target;
}

function targetQuestion(form: Form, router: string) {
  const choices = endpointChoices(nicsBehind(form, router));
  return {
    label: "Target",
    control: "text",
    choices,
    placeholder: "Choose or type a name",
    isRequired: true,
  } as const;
}

function isTarget(nic: Nic, target: string): boolean {
  const vm = `${nic.network}/${nic.domain}`;
  return [nic.name, nic.node, vm, `${vm}:${nic.mac}`, ...addressesOf(nic)].includes(TARGET.exec(target)![1]);
}

function deniesByDefault(subject: Subject, nic: Nic): boolean {
  const inbound = nic.acls.flatMap((acl) => rulesOf(subject, acl)).filter((rule) => rule.direction === "in");
  return !nic.audit && inbound.length > 0 && inbound.find(matchesAll)?.action !== "allow";
}

/** Warn of the targets that no ACL guards. `exposed` is what NAT opens on them. */
function warnOfAcls({ subject, warnings }: Form, targets: string[], exposed: string): void {
  const nics = subject.interfaces.filter((nic) => targets.some((target) => isTarget(nic, target)));
  const open = listSome(nics.filter((nic) => !deniesByDefault(subject, nic)).map((nic) => nic.node));
  const absent = targets.filter(
    (target) => target.includes("/") && !nics.some((nic) => isTarget(nic, target)),
  );
  if (open)
    warnings.push(
      `No enforced ACL denies inbound traffic to ${open} by default, so the outside can reach ${exposed}.`,
    );
  if (absent.length)
    warnings.push(
      `No VM is named ${listSome(absent)} yet. If it joins without inbound rules, the outside can reach ${exposed}.`,
    );
}

function findReceivers(form: Form, router: string, target: string, outsidePorts: string): Receiver[] {
  const [, name, ports = outsidePorts] = TARGET.exec(target)!;
  const nics = nicsBehind(form, router).filter((nic) => isTarget(nic, target));
  if (nics.length || !name.includes("/")) return nics.map((nic) => ({ acls: nic.acls, ports, nic }));
  const network = form.subject.topology.networks?.[name.split("/")[0]];
  return [{ acls: network?.portgroups?.default?.acls ?? [], ports }];
}

/** Ask for the targets, and return them with their ports. */
function askTargets(forward: Entry, router: string): string[] {
  const { form } = forward;
  const stored = asList(forward.get("to")).map((text) => TARGET.exec(String(text))!);
  // Targets with different ports keep them in the text.
  const hasOnePort = new Set(stored.map(([, , port]) => port)).size === 1;
  const initial = stored.map(([whole, name]) => (hasOnePort ? name : whole)).join(", ");
  const initialPort = (hasOnePort && stored[0][2]) || "";
  const names = form.ask("to", {
    ...targetQuestion(form, router),
    initial,
    hint: "To balance the load, list several.",
    path: [...forward.path, "to"],
    isNarrow: true,
  });
  const port = form.ask("target port", {
    label: "Target port",
    initial: initialPort,
    placeholder: "the outside port",
    isNarrow: true,
  });
  // The name of a VM may contain spaces, so only commas separate the targets.
  const targets = names
    .split(",")
    .map((name) => name.trim())
    .filter(Boolean)
    .map((name) => completeTarget(form, router, name));
  const texts = targets.map((name) => (port ? `${name}:${port}` : name));
  if (names === initial && port === initialPort) return texts;
  forward.set("to", texts.length === 1 && !stored.length ? texts[0] : texts);
  warnOfAcls(form, targets, "the target port");
  return texts;
}

function askForward(forward: Entry, router: string): FileEdit[] {
  const hint = "For example 8080 or 8000-8100";
  const ports = forward.ask(
    "port",
    { label: "Outside port", hint, isRequired: true, isNarrow: true },
    NUMBER_OR_WORD,
  );
  const choices = ["tcp", "udp", "sctp"];
  const protocol = forward.ask(
    "protocol",
    { label: "Protocol", choices, isNarrow: true },
    withDefault("tcp"),
  );
  const receivers = askTargets(forward, router).flatMap((target) =>
    findReceivers(forward.form, router, target, ports),
  );
  const rules = askForwardRules(forward.form, receivers, protocol);
  forward.ask("address", { label: "Outside address", placeholder: "that of the router", isNarrow: true });
  if (protocol !== "tcp") forward.drop("check");
  else
    forward.ask("check", {
      label: "Health check",
      placeholder: "none",
      hint: "tcp, or an HTTP path",
      isNarrow: true,
    });
  forward.askDescription();
  return [...forward.edits(), ...rules];
}

function forwardsOf({ subject }: Form, router: string) {
  return asList(valueAt(subject.topology, ["routers", router, "forwards"])) as Schemas["Forward"][];
}

function findForward(form: Form, { router, address, protocol, port }: NatRow): Entry {
  const forwards = forwardsOf(form, router);
  const onPort = forwards.filter((other) => other.port === port && (other.protocol ?? "tcp") === protocol);
  const forward = onPort.find((other) => other.address === address) ?? onPort.find((other) => !other.address);
  const index = forward ? forwards.indexOf(forward) : forwards.length;
  return form.existing(["routers", router, "forwards", index], `The forward of port ${port}`);
}

export const addForward =
  (fixedRouter?: string): FormFunction =>
  (form) => {
    const router = askRouter(form, fixedRouter);
    return askForward(
      new Entry(form, ["routers", router, "forwards", forwardsOf(form, router).length]),
      router,
    );
  };

export const changeForward =
  (row: NatRow): FormFunction =>
  (form) =>
    askForward(findForward(form, row), row.router);

export const deleteForward =
  (row: NatRow): FormFunction =>
  (form) => [{ op: "remove", path: findForward(form, row).path }];

function askFloatingIp(form: Form, router: string, former = ""): FileEdit[] {
  const parent = ["routers", router, "floating"];
  const initial = String(valueAt(form.subject.topology, [...parent, former]) ?? "");
  const address = form.askName(parent, { label: "Outside address" }, former);
  const typed = form.ask("target", { ...targetQuestion(form, router), initial, path: [...parent, address] });
  const value = typed && completeTarget(form, router, typed);
  if (address === former && value === initial) return [];
  warnOfAcls(form, [value], "every port that no rule blocks");
  const removal: FileEdit[] =
    former && former !== address ? [{ op: "remove", path: [...parent, former] }] : [];
  return [{ op: "set", path: [...parent, address], value }, ...removal];
}

export const addFloatingIp =
  (fixedRouter?: string): FormFunction =>
  (form) =>
    askFloatingIp(form, askRouter(form, fixedRouter));

export const changeFloatingIp =
  ({ router, address }: NatRow): FormFunction =>
  (form) =>
    askFloatingIp(form, router, address);

export const deleteFloatingIp =
  ({ router, address }: NatRow): FormFunction =>
  () => [{ op: "remove", path: ["routers", router, "floating", address] }];
