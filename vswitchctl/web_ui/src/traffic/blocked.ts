/** Describes a packet that ACL rules block, for the form that allows it. */

import type { Schemas } from "../api/client";
import type { BlockedPacket } from "../forms";
import type { PathQuery, Trace } from "./endpoints";
import type { TrafficRow } from "./history";

const PROTOCOLS = new Set(["tcp", "udp", "sctp", "icmp", "icmpv6"]);

export function blockedInRow(row: TrafficRow): BlockedPacket | undefined {
  const { verdict, direction, acl, rule } = row;
  if (!["blocked", "rejected"].includes(verdict) || !direction || !row.interface) return;
  // The ACLs also block packets that no new rule would allow, such as those of an invalid connection.
  if (!rule && !row.unmatched) return;
  const peer = direction === "in" ? "source" : "to";
  const known = (fact: NonNullable<TrafficRow["varying"]>[number], text: string) =>
    row.varying?.includes(fact) ? "" : text;
  return {
    interface: row.interface,
    direction,
    acl,
    rule,
    protocol: known(
      "protocol",
      PROTOCOLS.has(row.protocol) || /^\d+$/.test(row.protocol) ? row.protocol : "",
    ),
    port: known("port", String(row.port ?? "")),
    peerInterface: known(peer, row[peer]),
    peerAddress: known(peer, row[`${peer}_address`]),
  };
}

/** Return the addresses and the destination port that a packet has after the NAT stages of its way. */
function translatedHeaders({ packet, stages }: Schemas["TracedPath"], port: string) {
  const address = (side: string) => new RegExp(`\\b(?:nw|ip|ipv6)_${side}=([^,]+)`).exec(packet)?.[1] ?? "";
  const headers = { source: address("src"), destination: address("dst"), port };
  for (const stage of stages.filter(({ after }) => after)) {
    const [before] = stage.before.split(":");
    const [after, newPort] = stage.after.split(":");
    if (before === headers.source) headers.source = after;
    else Object.assign(headers, { destination: after, port: newPort ?? headers.port });
  }
  return headers;
}

export function blockedInTrace({ forth, source, to }: Trace, query: PathQuery): BlockedPacket | undefined {
  const stage = forth.stages.find(({ stops }) => stops);
  if (!stage?.interface || (!stage.rule && !stage.unmatched)) return;
  const isInbound = stage.kind === "inbound-acl";
  const headers = translatedHeaders(forth, query.port);
  // The entity of the stage is the deciding ACL, or the interface if no rule matches.
  const name = stage.entity.split("/").slice(2).join("/");
  return {
    interface: stage.interface,
    direction: isInbound ? "in" : "out",
    acl: stage.rule ? name : "",
    rule: stage.rule,
    protocol: query.protocol === "icmp" && headers.source.includes(":") ? "icmpv6" : query.protocol,
    port: headers.port,
    isPing: query.protocol === "icmp",
    peerInterface: isInbound ? source : to,
    peerAddress: isInbound ? headers.source : headers.destination,
  };
}
