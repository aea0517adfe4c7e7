/** The stages of a traced packet, with the flows of each stage folded under it. */

import {
  ArrowLeftRight,
  Ban,
  Cable,
  Flag,
  Gauge,
  Router,
  Send,
  Shield,
  Split,
  Waypoints,
} from "lucide-preact";
import type { Schemas } from "../api/client";
import { objectLinks, SourceLink } from "../components";
import { count, formatCalls } from "../format";
import { ChangeRuleButton } from "../forms";
import { withLabels } from "../objects/nodes";
import { interfaces } from "../state/inventory";

const KINDS: Record<string, [string, typeof Send]> = {
  source: ["Source", Send],
  "port-security": ["Port security", Shield],
  limit: ["Rate limit", Gauge],
  "outbound-acl": ["Outbound ACL", Shield],
  router: ["Router", Router],
  nat: ["NAT", ArrowLeftRight],
  switch: ["Switch", Split],
  link: ["Link", Cable],
  vlan: ["VLAN", Cable],
  tunnel: ["Tunnel", Waypoints],
  "inbound-acl": ["Inbound ACL", Shield],
  "foreign-flow": ["Foreign flow", Split],
  fault: ["Fault", Ban],
  destination: ["Destination", Flag],
};

/** Link to the ACLs of an interface. If no rule matches, they are the place to add one. */
function AclLinks({ topology, entity }: { topology: string; entity: string }) {
  const nic = interfaces.data.value?.find((other) => `${other.topology}/${other.entity}` === entity);
  return <span>{objectLinks("acl", topology, nic?.acls ?? [])}</span>;
}

function Flows({ hops, noun }: { hops: Schemas["Hop"][]; noun: string }) {
  if (!hops.length) return null;
  return (
    <details>
      <summary>{count(hops.length, noun)}</summary>
      <ul class="mono">
        {hops.map((hop) => (
          <li>
            <b>
              {hop.bridge} {hop.table}
            </b>{" "}
            {hop.words}
            {hop.installed_by?.length > 0 && ` (${formatCalls(hop.installed_by)})`}
          </li>
        ))}
      </ul>
    </details>
  );
}

export function Stages({
  way,
  topology,
  generation,
}: {
  way: Schemas["TracedPath"];
  topology: string;
  generation: number;
}) {
  return (
    <ol class="stages">
      {way.stages.map((stage) => {
        const [title, Icon] = KINDS[stage.kind] ?? [stage.kind, Split];
        const fault = stage.kind === "fault" ? way.fault : undefined;
        const [, section, acl] = stage.entity.split("/");
        // A flow without a match only passes every packet to the next table.
        const hops = (stage.hops ?? [])
          .filter((index) => way.hops[index].match || index === way.decided)
          .map((index) => way.hops[index]);
        return (
          <li class={`stage ${stage.stops ? "stops" : ""}`} data-kind={stage.kind}>
            <span class="stage-icon">{stage.stops ? <Ban /> : <Icon />}</span>
            <div class="row">
              <strong>{title}</strong>
              <span class="soft">
                {[...new Set([fault?.host || stage.host, stage.to_host])].filter(Boolean).join(" → ")}
              </span>
              {stage.stops && stage.kind.endsWith("-acl") && section === "interfaces" ? (
                <AclLinks topology={topology} entity={stage.entity} />
              ) : (
                <SourceLink topology={topology} source={stage.source} />
              )}
              {section === "acls" && stage.rule > 0 && (
                <ChangeRuleButton topology={topology} generation={generation} acl={acl} rule={stage.rule} />
              )}
            </div>
            <p>{withLabels(topology, fault?.reason ?? stage.text)}</p>
            <Flows hops={hops} noun="flow" />
            {stage.kind === "source" && way.note && <p class="soft">{way.note}</p>}
            {stage === way.stages.at(-1) && <Flows hops={way.other_hops ?? []} noun="other matching flow" />}
          </li>
        );
      })}
    </ol>
  );
}
