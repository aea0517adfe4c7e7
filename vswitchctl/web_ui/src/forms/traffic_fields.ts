/** The fields that select traffic, which rules and assertions share. */

import type { Schemas } from "../api/client";
import { asList } from "../editor/yaml_values";
import { type Entry, PORTS, type Question, splitList, type Subject, withDefault } from "./form";
import { completeName, endpointChoices, namesOf, portGroupNames } from "./names";

const PROTOCOLS = ["any", "tcp", "udp", "sctp", "icmp", "icmpv6"];
const PORT_PROTOCOLS = ["tcp", "udp", "sctp"];

/** The traffic that a new rule starts with. An empty text stands for a header that the host did not record. */
export interface Observed {
  protocol: string;
  port: string;
  /** Whether the packet is known to be an echo request. The hosts record no ICMP types. */
  isPing?: boolean;
}

/** Ask for the protocol and the ports, and return the protocol. An empty `fallback` demands a choice. */
export function askService(entry: Entry, observed?: Observed, fallback = "any"): string {
  const current = observed?.protocol ?? String(entry.get("protocol") ?? fallback);
  const protocol = entry.ask(
    "protocol",
    {
      label: "Protocol",
      choices: !current || PROTOCOLS.includes(current) ? PROTOCOLS : [current, ...PROTOCOLS],
      hint: observed && !current ? "The host did not record the protocol." : "",
      initial: current,
      isRequired: true,
      isNarrow: true,
      startsRow: true,
    },
    withDefault("any"),
  );
  if (!PORT_PROTOCOLS.includes(protocol)) entry.drop("ports");
  else {
    const isUnknown = observed?.port === "";
    const question = {
      label: "Ports",
      initial: observed?.port,
      placeholder: isUnknown ? "" : "all",
      hint: isUnknown ? "The host did not record the port." : "For example 443, 8000-8100",
      isRequired: isUnknown,
      isNarrow: true,
    };
    entry.ask("ports", question, PORTS);
  }
  return protocol;
}

export type PeerKind = "any" | keyof Schemas["Peer"] | keyof Schemas["Selector"];

export interface Peer {
  kind: PeerKind;
  name: string;
}

const KIND_LABELS: Record<PeerKind, string> = {
  any: "Anything",
  outside: "The outside",
  network: "Network",
  portgroup: "Port group",
  group: "Group",
  tenant: "Tenant",
  other_tenants: "Other tenants",
  interface: "VM or interface",
  cidr: "Address or subnet",
  dns: "DNS names",
};

/** Return the question for the name of a peer. Kinds such as "any" and "outside" have no name. */
function nameQuestion(subject: Subject, kind: PeerKind): Omit<Question, "label"> | undefined {
  const { topology, interfaces } = subject;
  switch (kind) {
    case "network":
      return { choices: namesOf(topology.networks) };
    case "portgroup":
      return { choices: portGroupNames(subject) };
    case "group":
      return { choices: namesOf(topology.groups) };
    case "tenant":
      return { choices: namesOf(topology.tenants) };
    case "interface": // A file may name a VM that does not exist yet.
      return { control: "text", choices: endpointChoices(interfaces), placeholder: "Choose or type a name" };
    case "cidr":
      return { placeholder: "192.0.2.0/24" };
    case "dns":
      return { placeholder: "updates.example.org" };
  }
}

function readPeer(stored: unknown): Peer {
  const [kind = "any", name] = Object.entries(stored ?? {}).find(([, value]) => value) ?? [];
  return { kind: kind as PeerKind, name: name === true ? "" : asList(name).join(", ") };
}

function writePeer({ kind, name }: Peer): unknown {
  if (kind === "any" || kind === "outside" || kind === "other_tenants") return kind;
  return kind === "cidr" ? name : { [kind]: kind === "dns" ? splitList(name) : name };
}

/** Ask for one side of the traffic, which is stored at `key`. Return the side as the file spells it. */
export function askPeer(
  entry: Entry,
  key: "from" | "to",
  kinds: PeerKind[],
  proposed?: Peer,
): { value: unknown; isChanged: boolean } {
  const { form } = entry;
  const current = readPeer(entry.get(key));
  const initial = proposed ?? current;
  const label = key === "from" ? "Source" : "Destination";
  const path = [...entry.path, key];
  const hasChoices = (kind: PeerKind) =>
    kind === "interface" || nameQuestion(form.subject, kind)?.choices?.length !== 0;
  const choices = kinds.filter(hasChoices).map((value) => ({ value, label: KIND_LABELS[value] }));
  const kind = form.ask(key, {
    label,
    choices,
    initial: initial.kind,
    path,
    isNarrow: true,
    startsRow: true,
  }) as PeerKind;
  const question = nameQuestion(form.subject, kind);
  const name = !question
    ? ""
    : form.ask(`${key} ${kind}`, {
        ...question,
        label: `${label} ${KIND_LABELS[kind].replace(/^[A-Z](?=[a-z])/, (letter) => letter.toLowerCase())}`,
        initial: kind === initial.kind ? initial.name : "",
        path,
        isRequired: true,
        isNarrow: true,
      });
  const full = kind === "interface" ? completeName(form.subject.interfaces, name) : name;
  return {
    value: writePeer({ kind, name: full }),
    isChanged: kind !== current.kind || name !== current.name,
  };
}
