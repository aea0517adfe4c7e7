/** The forms that add, change and delete port forwards and floating IPs. */

import type { Schemas } from "../api/client";
import type { FileEdit } from "../editor/files";
import { asList, valueAt } from "../editor/yaml_values";
import { Entry, type Form, type FormFunction, NUMBER_OR_WORD, splitList, withDefault } from "./form";
import { askForwardRules, type ForwardQuery, lookUpRules, warnOfUnguarded } from "./forward_rule";
import { completeName, endpointChoices, listSome, namesOf, type Nic } from "./names";

type NatRow = Pick<
  Schemas["NatView"],
  "router" | "address" | "protocol" | "port" | "target" | "interface" | "inside"
>;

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

/** Complete the name of a target. The file accepts a declared node without its interface, and a virtual IP. */
function completeTarget(form: Form, router: string, target: string): string {
  const [, name] = TARGET.exec(target)!;
  const isNode = valueAt(form.subject.topology, ["nodes", name]);
  return isNode ? target : completeName(nicsBehind(form, router), name) + target.slice(name.length);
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

/** The name of a VM may contain spaces, so only commas separate the targets. */
function splitTargets(text: string): string[] {
  return text
    .split(",")
    .map((name) => name.trim())
    .filter(Boolean);
}

/** Return the error of the typed targets. The daemon checks a file without knowing the VMs that have joined. */
function explainTargets(form: Form, router: string, text: string, port = ""): string | undefined {
  const known = endpointChoices(nicsBehind(form, router)).map(({ value }) => value);
  for (const target of splitTargets(text)) {
    const [, name, ownPort] = TARGET.exec(completeTarget(form, router, target))!;
    if (ownPort && port && ownPort !== port) return `${target} has another port than the target port.`;
    const isBareName = /^[\w-]+$/.test(name) && !valueAt(form.subject.topology, ["nodes", name]);
    if (isBareName && known.length)
      return `Choose from ${listSome(known)}, or write NETWORK/${name} for a VM that does not exist yet.`;
  }
}

/** Ask for the targets, and return them with their ports. */
function askTargets(forward: Entry, router: string, outsidePorts: string): string[] {
  const { form } = forward;
  const stored = asList(forward.get("to")).map((text) => TARGET.exec(String(text))!);
  // Targets with different ports keep them in the text.
  const hasOnePort = new Set(stored.map(([, , port]) => port)).size === 1;
  const initial = stored.map(([whole, name]) => (hasOnePort ? name : whole)).join(", ");
  const storedPort = (hasOnePort && stored[0][2]) || "";
  // A target without a port uses the outside port, so it must get that one if the outside port changes.
  const formerPort = String(forward.get("port"));
  const isMoved =
    formerPort !== outsidePorts && [formerPort, outsidePorts].every((text) => /^\d+$/.test(text));
  const impliedPort = isMoved ? formerPort : "";
  const names = form.ask("to", {
    ...targetQuestion(form, router),
    initial,
    hint: "To balance the load, list several.",
    error: explainTargets(form, router, form.answer("to", initial), form.answer("target port", storedPort)),
    path: [...forward.path, "to"],
    isNarrow: true,
  });
  const port = form.ask("target port", {
    label: "Target port",
    initial: storedPort,
    placeholder: impliedPort || "the outside port",
    error: /^\d*$/.test(form.answer("target port")) ? undefined : "Enter one port number, or nothing.",
    isNarrow: true,
  });
  const targets = splitTargets(names).map((name) => completeTarget(form, router, name));
  const texts = targets.map((name) => {
    const suffix = TARGET.exec(name)![2] ? "" : port || impliedPort;
    return suffix ? `${name}:${suffix}` : name;
  });
  if (texts.join() !== asList(forward.get("to")).join())
    forward.set("to", texts.length === 1 ? texts[0] : texts);
  return texts;
}

/** Describe a stored forward to the daemon. */
function queryOf(forward: Entry, router: string): ForwardQuery | undefined {
  const to = asList(forward.get("to")) as string[];
  const protocol = (forward.get("protocol") ?? "tcp") as ForwardQuery["protocol"];
  const replaces = Number(forward.path.at(-1));
  return to.length ? { router, to, port: String(forward.get("port")), protocol, replaces } : undefined;
}

function isBehindHost({ subject }: Form, router: string): boolean {
  const outside = valueAt(subject.topology, ["routers", router, "outside"]);
  const nodes = Object.values(subject.topology.nodes ?? {});
  return nodes.some((node) => "through_host" in node && node.through_host && node.network === outside);
}

function askHostAddress(forward: Entry): string {
  return forward.ask("host_address", {
    label: "Host's address",
    placeholder: "all its IPv4 addresses",
    hint: "For IPv6, enter one of its IPv6 addresses.",
    isNarrow: true,
  });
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
  const former = queryOf(forward, router);
  const to = askTargets(forward, router, ports);
  const next = { router, to, port: ports, protocol, replaces: former?.replaces } as ForwardQuery;
  const rules = askForwardRules(forward.form, former, next);
  forward.ask("address", { label: "Outside address", placeholder: "that of the router", isNarrow: true });
  const hostAddress = isBehindHost(forward.form, router) ? askHostAddress(forward) : "";
  if (protocol !== "tcp" || hostAddress.includes(":")) forward.drop("check");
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
  const isIpv6 = (other: Schemas["Forward"]) => other.host_address?.includes(":");
  const forward =
    onPort.find((other) => (isIpv6(other) ? other.host_address : other.address) === address) ??
    onPort.find((other) => !other.address && !isIpv6(other));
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
  (form) => {
    const forward = findForward(form, row);
    const former = queryOf(forward, row.router)!;
    const to = former.to.length > 1 ? askKeptTargets(form, former.to, row) : [];
    if (!to.length) return [{ op: "remove", path: forward.path }, ...askForwardRules(form, former)];
    if (to.length === former.to.length) return [];
    return [
      { op: "set", path: [...forward.path, "to"], value: to },
      ...askForwardRules(form, former, { ...former, to }),
    ];
  };

/** Ask which targets of a balanced forward to delete, and return the others. */
function askKeptTargets(form: Form, targets: string[], row: NatRow): string[] {
  const own = targets.findIndex((target) => {
    const [, name, port] = TARGET.exec(target)!;
    const names = [row.target, row.interface, row.interface.split(":")[0], row.inside.split(":")[0]];
    return target === row.target || (names.includes(name) && port === row.inside.split(":")[1]);
  });
  const choices = targets.map((label, index) => ({ value: String(index), label }));
  const question = {
    label: "Targets to delete",
    control: "checkboxes",
    choices,
    initial: String(own),
  } as const;
  const deleted = splitList(form.ask("targets", question));
  return targets.filter((_, index) => !deleted.includes(String(index)));
}

function askFloatingIp(form: Form, router: string, former = ""): FileEdit[] {
  const parent = ["routers", router, "floating"];
  const initial = String(valueAt(form.subject.topology, [...parent, former]) ?? "");
  const address = form.askName(parent, { label: "Outside address" }, former);
  const typed = form.ask("target", {
    ...targetQuestion(form, router),
    initial,
    path: [...parent, address],
    error: explainTargets(form, router, form.answer("target", initial)),
  });
  const value = typed && completeTarget(form, router, typed);
  if (address === former && value === initial) return [];
  warnOfUnguarded(
    form,
    lookUpRules(form, "floating", { router, to: [value] }),
    "every port that no rule blocks",
  );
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
