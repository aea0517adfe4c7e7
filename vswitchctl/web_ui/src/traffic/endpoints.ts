/** Turns the names and IP addresses that a user enters into the interfaces between which a packet is traced. */

import { api, body, type Schemas } from "../api/client";
import { nodeOf, site } from "../maps/site";

export const PROTOCOLS = ["icmp", "tcp", "udp", "sctp"] as const;

export interface PathQuery {
  from: string;
  to: string;
  protocol: string;
  port: string;
  /** The source address of the packet, if `from` is a name. */
  address: string;
  /** Further headers, as in the option --packet of `trace`. */
  packet: string;
}

/** Return a text such as "tcp 80 from web1 to db1". */
export function describePacket({ from, to, protocol, port, address, packet }: PathQuery): string {
  const service = protocol === "icmp" ? "ping" : `${protocol} ${port}`;
  return `${service} from ${from}${address && ` (${address})`} to ${to}${packet && ` with ${packet}`}`;
}

export type Trace = Schemas["TraceView"] & { topology: string };

/** Return the name of an interface, or only the name of its node if the node has no other interface. */
export function shortName(topology: string, end: string): string {
  const node = site.value.nodes.get(nodeOf(`${topology}/${end}`));
  return node?.interfaces.length === 1 ? node.name : end;
}

/** Trace a packet, which /probes also sends. Throw an error that says what is wrong if the query cannot be traced. */
export async function tracePath(
  query: PathQuery,
  signal?: AbortSignal,
  path: "/trace" | "/probes" = "/trace",
): Promise<Trace> {
  const protocol = PROTOCOLS.find((name) => name === query.protocol);
  if (!protocol)
    throw new Error(`The web UI cannot trace the protocol "${query.protocol}". Select another protocol.`);
  if (protocol !== "icmp" && !query.port) throw new Error("Enter the destination port.");
  const params = { query: { source: query.from, to: query.to } };
  const { source, to, topology, source_address } = await body(api.GET("/map:ends", { params, signal }));
  const address = source_address || query.address;
  const version = address.includes(":") ? (6 as const) : (4 as const);
  const headers = [address && `${version === 6 ? "ipv6_src" : "ip_src"}=${address}`, query.packet];
  const request = {
    source,
    to,
    protocol,
    ...(protocol !== "icmp" && { port: Number(query.port) }),
    ...(address && { version }),
    packet: headers.filter(Boolean).join() || undefined,
  };
  const view = await body(api.POST(path, { body: request, signal }));
  return { ...view, topology: view.topology || topology };
}
