/** The VLAN IDs that networks have on physical LANs. They can differ from the IDs between the bridges. */

import { computed } from "@preact/signals";
import { documents } from "../state/inventory";
import { idOf } from "./nodes";

type Nodes = Record<string, { trunk?: Record<string, number> }>;

const tagsByNetwork = computed(() => {
  const tags = (documents.data.value ?? []).flatMap(({ name: topology, nodes = {} }) =>
    Object.values(nodes as Nodes)
      .flatMap(({ trunk }) => Object.entries(trunk ?? {}))
      .map(([name, tag]) => ({ topology, name, tag })),
  );
  return Map.groupBy(tags, idOf);
});

export function uplinkVlansOf(network: { topology: string; name: string }): number[] {
  return [...new Set(tagsByNetwork.value.get(idOf(network))?.map(({ tag }) => tag))];
}
