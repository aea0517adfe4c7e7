/**
 * The contents of a map, without positions.
 *
 * A group is a host or a tenant, and contains cards. A card is a device or a network, and contains a chip for
 * each attached endpoint. Only cards are joined by lines, so a map with 1,000 VMs has few lines.
 */

import { ALARMS } from "../objects/health";
import { KIND_TITLES } from "../objects/nodes";
import type { ObjectRef } from "../state/router";
import { IN_SYNC } from "./site";
import type { Condition, SiteNode } from "./site_types";

/** An object that the user can select. */
export interface Item extends Condition {
  /** The value of the parameter `select`, such as "node/shop/web1" or "host/hv1". */
  id: string;
  kind: string;
  name: string;
  tenant?: string;
  details?: string[];
  object?: ObjectRef;
  node?: SiteNode;
}

export interface Chip extends Item {
  /** The key stays the same when a VM migrates. */
  key: string;
  link?: string;
  /** A short text beside the name, such as an address. */
  note?: string;
  /** The values that the link emulates, as lines of text. */
  declared?: string[];
}

export interface Card extends Item {
  chips: Chip[];
}

export interface Group extends Item {
  cards: Card[];
  /** A folded group shows its endpoints as dots without names. */
  isFolded: boolean;
  hasFrame: boolean;
}

export interface Line extends Condition {
  id: string;
  from: string;
  to: string;
  isTunnel?: boolean;
  /** The values that the link emulates, as lines of text. */
  declared?: string[];
}

export interface Scene {
  /** The cards that belong to no group: LANs, overlays and outside networks. */
  shared: Card[];
  groups: Group[];
  lines: Line[];
}

export interface SceneOptions {
  /** The only tenant to show, or "" for all tenants. */
  tenant: string;
  isFolded: (groupId: string) => boolean;
}

/** A map with more nodes than this starts with folded groups. */
export const MAX_UNFOLDED_NODES = 120;

export const NO_CONDITION: Condition = { status: "", reason: "", health: "", faults: [] };

export function kindName(kind: string): string {
  if (kind === "lan") return "physical LAN";
  return kind === "outside" ? "outside network" : (KIND_TITLES[kind] ?? kind);
}

export function nodeItem(node: SiteNode): Item {
  const { kind, name, topology, tenant, status, reason, health, faults } = node;
  // The API derives a LAN such as "VLAN 10" from the uplinks. Such a LAN has no detail view.
  const object: ObjectRef | undefined = name.includes(" ") ? undefined : { kind: "node", topology, name };
  return { id: `node/${node.id}`, kind, name, tenant, status, reason, health, faults, node, object };
}

/** Return the health and the sync status of an object, omitting the values that need no attention. */
export function statesOf({ status, health }: Condition): string[] {
  return [health, status === IN_SYNC ? "" : status].filter(Boolean);
}

/** Return the condition of one symbol that stands for several objects. The first object has priority. */
export function combine(conditions: Condition[]): Condition {
  const unsynced = conditions.find(({ status }) => status && status !== IN_SYNC);
  const { status, reason } = unsynced ?? conditions[0] ?? NO_CONDITION;
  const health = ALARMS.find((state) => conditions.some(({ health }) => health === state)) ?? "";
  return { status, reason, health, faults: conditions.flatMap(({ faults }) => faults) };
}
