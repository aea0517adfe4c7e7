/** Turns the names and IP addresses that a user enters into the interfaces between which a packet is traced. */

import { api, body, type Schemas } from "../api/client";
import { nodeOf, site } from "../maps/site";
import type { SiteNode } from "../maps/site_types";

export const PROTOCOLS = ["icmp", "tcp", "udp", "sctp"] as const;

export interface PathQuery {
  from: string;
  to: string;
  protocol: string;
  port: string;
  /** The source address of the packet, if `from` is a name. */
  address: string;
}

export type Trace = Schemas["TraceView"] & { topology: string };

type Candidate = Schemas["MapInterface"] & { node: SiteNode };

/** Return the name of an interface, or only the name of its node if the node has no other interface. */
export function shortName(topology: string, end: string): string {
  const node = site.value.nodes.get(nodeOf(`${topology}/${end}`));
  return node?.interfaces.length === 1 ? node.name : end;
}

/** Return an IP address in its canonical form, or "" if the text is not an address. */
function parseAddress(text: string): string {
  if (/^\d+(\.\d+){3}$/.test(text)) return text;
  return URL.canParse(`http://[${text}]`) ? new URL(`http://[${text}]`).hostname.slice(1, -1) : "";
}

/** Return the interfaces that a node, an interface or an IP address stands for. */
function findCandidates(text: string): Candidate[] {
  const address = parseAddress(text);
  return [...site.peek().nodes.values()].flatMap((node) => {
    const attachments = node.attachments.length
      ? node.attachments
      : [{ end: node.name, network: "", router: "", addresses: [] as string[] }];
    return attachments
      .filter(({ end, addresses }) =>
        address
          ? addresses?.includes(address)
          : [node.id, node.name, end, `${node.topology}/${end}`].includes(text),
      )
      .map((attachment) => ({ ...attachment, node }));
  });
}

/** Rate a pair of interfaces. As in a routing table, a shared network is preferred to a router. */
function distance(source: Candidate, destination: Candidate | undefined): number {
  if (!destination) return source.router ? 1 : 3;
  if (source.node.topology !== destination.node.topology) return 5;
  if (source.end === destination.end) return 4;
  if (source.network === destination.network) return 0;
  if (source.router && destination.router) return source.router === destination.router ? 1 : 2;
  return 3;
}

function fullName({ node, end }: Candidate): string {
  return `${node.topology}/${end}`;
}

function closestPair(text: string, sources: Candidate[], destinations: Candidate[]) {
  const pairs = sources
    .flatMap((source) =>
      (destinations.length ? destinations : [undefined]).map((destination) => ({
        source,
        destination,
        cost: distance(source, destination),
      })),
    )
    .sort((a, b) => a.cost - b.cost);
  // Only a destination that is a single node can decide between sources of different nodes.
  const isOneDestination = new Set(destinations.map(({ node }) => node)).size === 1;
  const nodes = new Set(
    pairs
      .filter(({ cost }) => !isOneDestination || cost === pairs[0].cost)
      .map(({ source }) => source.node.id),
  );
  if (nodes.size > 1)
    throw new Error(
      `${text} belongs to several endpoints. Enter one of these names: ${[...nodes].join(", ")}`,
    );
  return pairs[0];
}

/** Trace a packet. Throw an error that says what is wrong if the query cannot be traced. */
export async function tracePath(query: PathQuery, signal: AbortSignal): Promise<Trace> {
  const protocol = PROTOCOLS.find((name) => name === query.protocol);
  if (!protocol)
    throw new Error(
      `The web UI cannot trace the protocol "${query.protocol}". Select another protocol, or run: vswitchctl trace --packet`,
    );
  if (protocol !== "icmp" && !query.port) throw new Error("Enter the destination port.");
  const [sources, destinations] = [query.from, query.to].map(findCandidates);
  const isFromOutside = !sources.length && parseAddress(query.from);
  const address = isFromOutside ? "" : parseAddress(query.from) || query.address;
  const version = address.includes(":") ? (6 as const) : (4 as const);

  async function trace(source: string, destination?: Candidate): Promise<Trace> {
    const request = {
      source,
      // The daemon looks up an address from the network of the source, but a trunk has several networks.
      to:
        destination && !(parseAddress(query.to) && sources.at(0)?.network) ? fullName(destination) : query.to,
      protocol,
      ...(protocol !== "icmp" && { port: Number(query.port) }),
      ...(address && { version, packet: `${version === 6 ? "ipv6_src" : "ip_src"}=${address}` }),
    };
    const view = await body(api.POST("/trace", { body: request, signal }));
    const entry = findCandidates(source).at(0) ?? findCandidates(view.source).at(0);
    return { ...view, topology: view.topology || (entry?.node.topology ?? "") };
  }

  if (sources.length) {
    const { source, destination } = closestPair(query.from, sources, destinations);
    return trace(fullName(source), destination);
  }
  // The daemon knows further forms of names, and suggests a correction for a wrong name.
  if (!isFromOutside) return trace(query.from, destinations.at(0));
  const destination = destinations.length ? closestPair(query.to, destinations, []).source : undefined;
  return trace(query.from, destination);
}
