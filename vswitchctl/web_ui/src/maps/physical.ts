/** Builds the physical map: hosts with their bridges and uplinks, and the LANs and tunnels between them. */

import { compareNames, count } from "../format";
import {
  type Card,
  type Chip,
  combine,
  type Group,
  type Item,
  kindName,
  type Line,
  NO_CONDITION,
  nodeItem,
  type Scene,
  type SceneOptions,
} from "./scene";
import { isEndpoint } from "../objects/nodes";
import type { Site, SiteHost, SiteNode } from "./site_types";

export function physicalScene(site: Site, { tenant, isFolded }: SceneOptions): Scene {
  const isShown = (node: SiteNode) => !tenant || !node.tenant || node.tenant === tenant;
  const nodesOn = (host: string) => (site.onHost.get(host) ?? []).filter(isShown);
  const cardId = (node: SiteNode) =>
    node.host && isFolded(`host/${node.host}`) ? `host/${node.host}` : `node/${node.id}`;
  const lines = site.links
    .filter(({ a, b }) => !isChip(site, a) && !isChip(site, b) && cardId(a) !== cardId(b))
    .map(({ a, b, ...link }): Line => {
      const isTunnel = a.host !== b.host && a.kind !== "lan" && b.kind !== "lan";
      return { ...link, from: cardId(a), to: cardId(b), isTunnel, declared: declaredLines(link) };
    });
  const groups = [...site.hosts.values()].map((host): Group => {
    const item = hostItem(host);
    const nodes = nodesOn(host.name);
    if (isFolded(item.id))
      return { ...item, cards: [foldedCard(item, nodes)], isFolded: true, hasFrame: false };
    return { ...item, cards: buildCards(site, host.name, nodes), isFolded: false, hasFrame: true };
  });
  return { shared: buildCards(site, "", nodesOn("")), groups, lines };
}

/** Shorten a text such as "rate 10mbit, delay 5ms, loss 1%" to lines of two values. */
function declaredLines({ emulate }: { emulate?: string }): string[] | undefined {
  if (!emulate) return undefined;
  const values = emulate.split(", ").map((value) => value.replace(/^(rate|delay) /, ""));
  const lines = Map.groupBy(values, (_, index) => Math.floor(index / 2));
  return [...lines.values()].map((pair) => pair.join(" · "));
}

function hostItem(host: SiteHost): Item {
  return {
    ...host,
    id: `host/${host.name}`,
    kind: "host",
    object: { kind: "host", topology: "", name: host.name },
  };
}

/** Check whether a node is drawn inside its bridge. An endpoint with a link to another endpoint needs a card. */
function isChip(site: Site, node: SiteNode): boolean {
  return (
    isEndpoint(node) && !site.cables.get(node)?.some(({ far }) => isEndpoint(far) || far.host !== node.host)
  );
}

function byTenant(a: Chip, b: Chip): number {
  return compareNames(a.tenant ?? "", b.tenant ?? "");
}

function foldedCard(host: Item, nodes: SiteNode[]): Card {
  const chips = nodes.filter(isEndpoint).map((node) => ({ ...nodeItem(node), key: `${node.id}#0` }));
  const condition = combine([host, ...nodes.filter((node) => !isEndpoint(node))]);
  return { ...host, ...condition, details: [count(chips.length, "endpoint")], chips: chips.sort(byTenant) };
}

/** Return VLAN IDs in ascending order as a text such as "10, 101–104". */
function describeVlans(tags: readonly number[]): string {
  const runs = Map.groupBy(tags, (tag, index) => tag - index);
  return [...runs.values()]
    .map((run) => (run.length > 2 ? `${run[0]}–${run.at(-1)}` : run.join(", ")))
    .join(", ");
}

/** An uplink is labelled with its devices, because its own name is often generated. */
function deviceCard(node: SiteNode): Card {
  const { kind, devices, vlans, networks } = node;
  const carried = vlans.length ? `VLAN ${describeVlans(vlans)}` : networks.map((name) => `${name}, untagged`);
  const details = [kindName(kind), ...(kind === "uplink" ? [carried].flat() : [])];
  return { ...nodeItem(node), name: devices.join(" + ") || node.name, details, chips: [] };
}

function buildCards(site: Site, host: string, nodes: SiteNode[]): Card[] {
  const cards = new Map<SiteNode, Card>();
  for (const node of nodes) {
    if (!isChip(site, node)) cards.set(node, deviceCard(node));
  }
  const others: Card = {
    ...NO_CONDITION,
    id: `endpoints/${host}`,
    kind: "endpoints",
    name: "Endpoints",
    chips: [],
  };
  for (const node of nodes.filter((node) => !cards.has(node))) {
    const cables = site.cables.get(node) ?? [];
    if (!cables.length) others.chips.push({ ...nodeItem(node), key: `${node.id}#0` });
    cables.forEach(({ link, far }, index) => {
      const { end, addresses } =
        node.attachments.find(({ end }) => link.name.split("--").includes(end)) ?? {};
      const name = cables.length > 1 && end ? end : node.name;
      const chip = {
        ...nodeItem(node),
        ...combine([node, link]),
        name,
        key: `${node.id}#${index}`,
        link: link.id,
        note: addresses?.[0],
        declared: declaredLines(link),
      };
      (cards.get(far) ?? others).chips.push(chip);
    });
  }
  for (const card of cards.values()) card.chips.sort(byTenant);
  return [...cards.values(), ...(others.chips.length ? [others] : [])];
}
