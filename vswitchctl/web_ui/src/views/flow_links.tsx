/** Links to the flows of a bridge or of a port. */

import { ListFilter } from "lucide-preact";
import { idOf, isEndpoint, type MapNode } from "../objects/nodes";
import { href } from "../state/router";

export function FlowsButton({ node, class: size = "" }: { node: MapNode; class?: string }) {
  if (node.kind !== "bridge" && !isEndpoint(node)) return null;
  const filters = isEndpoint(node) ? { port: idOf(node) } : { bridge: node.name };
  return (
    <a class={`button ${size}`} href={href(["flows"], filters)}>
      <ListFilter />
      Flows
    </a>
  );
}
