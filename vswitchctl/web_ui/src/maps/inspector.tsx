/** A summary of the object that is selected on the map. */

import { X } from "lucide-preact";
import type { ComponentChildren } from "preact";
import { Facts, Remedy, StateBadge, TenantBadge } from "../components";
import { formatRate } from "../format";
import { href, objectHref } from "../state/router";
import { FlowsButton } from "../views/flow_links";
import { type Item, kindName } from "./scene";
import { isEndpoint, ratesOf } from "../objects/nodes";
import { site } from "./site";
import type { SiteNode } from "./site_types";

const MAX_LISTED_FAULTS = 4;

function describeRate(node: SiteNode): string {
  const rates = ratesOf([node]);
  return rates ? formatRate(rates.sent + rates.received) : "";
}

function describeEmulation(node: SiteNode): string {
  const values = site.value.cables.get(node)?.map(({ link }) => link.emulate) ?? [];
  return values.filter(Boolean).join("; ");
}

export function Inspector({
  item,
  onClose,
  children,
}: {
  item: Item;
  onClose: () => void;
  children: ComponentChildren;
}) {
  const { node } = item;
  const faults = [...new Map(item.faults.map((fault) => [fault.reason, fault])).values()];
  const facts: [string, ComponentChildren][] = [
    [
      "Sync status",
      item.status && (
        <>
          <StateBadge state={item.status} /> {item.reason}
        </>
      ),
    ],
    ["Tenant", item.tenant && <TenantBadge name={item.tenant} />],
    ["Host", node?.host],
    ["Devices", node?.devices?.join(", ")],
    ["VLANs", node?.vlans?.join(", ")],
    ["Networks", node?.networks.join(", ")],
    ["Addresses", node?.addresses.join(", ")],
    ["Traffic", node && describeRate(node)],
    ["Emulates", node && isEndpoint(node) && describeEmulation(node)],
  ];
  return (
    <aside class="map-inspector" aria-label="Selected object">
      <div class="map-inspector-title">
        <h2>
          {node?.name ?? item.name} <span class="soft">{kindName(item.kind)}</span>
        </h2>
        <button class="small" aria-label="Close" onClick={onClose}>
          <X size={14} />
        </button>
      </div>
      {faults.slice(0, MAX_LISTED_FAULTS).map((fault, index) => (
        <p key={fault.reason}>
          {index === 0 && <StateBadge state={item.health} />} {fault.reason}{" "}
          <span class="soft map-remedy">
            {fault.remedy && <Remedy kind={fault.kind}>{fault.remedy}</Remedy>}
          </span>
        </p>
      ))}
      {faults.length > MAX_LISTED_FAULTS && <a href={href(["overview"])}>Show all {faults.length} faults</a>}
      <Facts facts={facts.filter(([, value]) => value)} />
      <div class="row">
        {item.object && (
          <a class="button small primary" href={objectHref(item.object)}>
            Details and actions
          </a>
        )}
        {node && isEndpoint(node) && (
          <a class="button small" href={href(["path"], { from: node.id })}>
            Trace from here
          </a>
        )}
        {node && <FlowsButton node={node} class="small" />}
        {children}
      </div>
    </aside>
  );
}
