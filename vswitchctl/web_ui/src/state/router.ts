/** The address of the current view, such as `#node/shop/web1`. */

import { signal } from "@preact/signals";
import { storeToken } from "../api/client";

export interface Route {
  view: string;
  parts: string[];
  query: URLSearchParams;
}

export type ObjectKind =
  | "host"
  | "node"
  | "domain"
  | "network"
  | "router"
  | "acl"
  | "group"
  | "portgroup"
  | "qos"
  | "tenant"
  | "topology";

/** A reference to an object. Hosts, libvirt domains and topologies have an empty `topology`. */
export interface ObjectRef {
  kind: ObjectKind;
  topology: string;
  name: string;
}

function decode(part: string): string {
  try {
    return decodeURIComponent(part);
  } catch {
    return part; // The user has typed a percent sign that starts no escape sequence.
  }
}

function readRoute(): Route {
  if (location.hash.startsWith("#key=")) {
    // The link of `vswitchctl ui` contains the access key, which must not stay in the browser's history.
    storeToken(location.hash.slice("#key=".length));
    history.replaceState(null, "", location.pathname);
  }
  const [path, ...query] = location.hash.slice(1).split("?");
  const [view, ...parts] = path.split("/").map(decode);
  return { view: view || "overview", parts, query: new URLSearchParams(query.join("?")) };
}

export const route = signal(readRoute());
let currentHash = location.hash;

function followLocation(): void {
  if (location.hash !== currentHash) route.value = readRoute();
  currentHash = location.hash;
}

window.addEventListener("hashchange", followLocation);

/** Return the address of a view. Empty query parameters are omitted. */
export function href(
  parts: string[],
  query: Record<string, string | number | null | undefined> = {},
): string {
  const parameters = new URLSearchParams();
  for (const [name, value] of Object.entries(query)) {
    if (value || value === 0) parameters.set(name, String(value));
  }
  return `#${parts.map(encodeURIComponent).join("/")}${parameters.size ? `?${parameters}` : ""}`;
}

export function objectHref({ kind, topology, name }: ObjectRef): string {
  return href(topology && kind !== "host" ? [kind, topology, name] : [kind, name]);
}

export function navigate(hash: string, { replace = false } = {}): void {
  if (replace) location.replace(hash.startsWith("#") ? hash : `#${hash}`);
  else location.hash = hash;
  followLocation();
}
