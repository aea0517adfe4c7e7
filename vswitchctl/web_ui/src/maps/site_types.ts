/** The types of the hosts, nodes, links and faults that `site.ts` collects. */

import type { Schemas } from "../api/client";

/** The sync status and the health of an object, and the faults that affect the object. */
export interface Condition {
  status: string;
  reason: string;
  health: string;
  faults: Schemas["HealthView"][];
}

export type SiteHost = Condition & { name: string };

/** `id` has the form "TOPOLOGY/NAME". */
export type SiteNode = Schemas["MapNode"] & Condition & { id: string };

export type SiteLink = Omit<Schemas["MapLink"], "a" | "b"> &
  Condition & { id: string; a: SiteNode; b: SiteNode };

/** A link, as seen from the node `near`. */
export interface Cable {
  link: SiteLink;
  near: SiteNode;
  far: SiteNode;
}

export interface Site {
  hosts: Map<string, SiteHost>;
  nodes: Map<string, SiteNode>;
  links: SiteLink[];
  cables: Map<SiteNode, Cable[]>;
  onHost: Map<string, SiteNode[]>;
}
