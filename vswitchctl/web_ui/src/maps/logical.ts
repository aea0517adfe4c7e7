/** Builds the logical map: the outside, and the routers, networks and endpoints of each tenant. */

import type { Schemas } from "../api/client";
import {
  type Card,
  type Group,
  type Line,
  NO_CONDITION,
  nodeItem,
  type Scene,
  type SceneOptions,
} from "./scene";
import { isEndpoint } from "../objects/nodes";
import { byName } from "../format";
import { troubleOf } from "./site";
import type { Site } from "./site_types";

type Network = Schemas["NetworkView"];
type Router = Schemas["RouterView"];

const MAX_LISTED_LINES = 2;
const DEFAULT_ROUTES = new Set(["default", "0.0.0.0/0", "::/0"]);
const OUTSIDE: Card = { ...NO_CONDITION, id: "outside", kind: "outside", name: "Outside", chips: [] };

export function logicalScene(
  site: Site,
  networks: readonly Network[],
  routers: readonly Router[],
  { tenant, isFolded }: SceneOptions,
): Scene {
  const cards = new Map<string, Card>();
  function addCard(kind: "network" | "router", view: Network | Router, details: string[]) {
    const { topology, name, status, reason } = view;
    const id = `${kind}/${topology}/${name}`;
    cards.set(id, {
      id,
      kind,
      name,
      tenant: view.tenant,
      status,
      reason,
      ...troubleOf(topology, view.entity),
      details,
      object: { kind, topology, name },
      chips: [],
    });
  }
  const shownRouters = routers.filter((router) => !tenant || router.tenant === tenant).sort(byName);
  for (const router of shownRouters) {
    const nat = router.through_host ? "NAT through the host" : `NAT ${router.nat}`;
    const floating = Object.keys(router.floating ?? {}).map((address) => `Floating IP ${address}`);
    addCard("router", router, [router.nat ? nat : "router", ...shorten(floating)]);
  }
  for (const network of networks.toSorted(byName)) addCard("network", network, shorten(network.subnets));

  const networkCard = (topology: string, name: string) => cards.get(`network/${topology}/${name}`);
  for (const node of [...site.nodes.values()].filter(isEndpoint)) {
    const item = nodeItem(node);
    node.networks.forEach((name, index) => {
      const address = node.attachments.find(({ network }) => network === name)?.addresses?.[0];
      const note = [address, site.hosts.size > 1 && node.host].filter(Boolean).join(" · ");
      networkCard(node.topology, name)?.chips.push({ ...item, note, key: `${node.id}#${index}` });
    });
  }

  const shared = new Set<Card>();
  const lines: Line[] = [];
  for (const router of shownRouters) {
    const from = `router/${router.topology}/${router.name}`;
    const leadsOutside = router.nat || router.routes.some((route) => DEFAULT_ROUTES.has(route.to));
    const outside = networkCard(router.topology, router.outside) ?? (leadsOutside ? OUTSIDE : undefined);
    if (outside) shared.add(outside);
    for (const card of new Set([
      outside,
      ...router.networks.map((name) => networkCard(router.topology, name)),
    ])) {
      if (card) lines.push({ ...NO_CONDITION, id: `${from}--${card.name}`, from, to: card.id });
    }
  }

  const linked = new Set(lines.map(({ to }) => to));
  const owned = [...cards.values()].filter(
    (card) => !shared.has(card) && (!tenant || card.tenant === tenant || linked.has(card.id)),
  );
  const hasSeveralTopologies = new Set(networks.map(({ topology }) => topology)).size > 1;
  const groups = [...Map.groupBy(owned, (card) => `tenant/${card.object?.topology}/${card.tenant}`)].map(
    ([id, cards]): Group => {
      const [, topology, tenant = ""] = id.split("/");
      const name = hasSeveralTopologies ? `${topology}/${tenant}` : tenant;
      return {
        ...NO_CONDITION,
        id,
        kind: "tenant",
        name,
        tenant,
        cards,
        isFolded: isFolded(id),
        hasFrame: true,
      };
    },
  );
  return { shared: [...shared].map(asOutside), groups: groups.sort(byName), lines };
}

function asOutside(card: Card): Card {
  return card === OUTSIDE ? card : { ...card, kind: "outside", name: `Outside: ${card.name}` };
}

function shorten(lines: readonly string[]): string[] {
  if (lines.length <= MAX_LISTED_LINES) return [...lines];
  return [...lines.slice(0, 1), `and ${lines.length - 1} more`];
}
