/** The names that the pickers offer, and the names by which a file refers to endpoints. */

import type { Schemas } from "../api/client";
import { compareNames } from "../format";
import type { Choice, Subject } from "./form";

export type Nic = Schemas["InterfaceView"];

const MAX_LISTED_NAMES = 5;

export const namesOf = (section: object | null | undefined) => Object.keys(section ?? {}).sort(compareNames);

/** Return the port groups as NETWORK/NAME. A network in libvirt always has the group "default". */
export function portGroupNames({ topology }: Subject): string[] {
  return Object.entries(topology.networks ?? {}).flatMap(([network, { libvirt, portgroups }]) =>
    namesOf({ ...(libvirt ? { default: {} } : {}), ...portgroups }).map((name) => `${network}/${name}`),
  );
}

/** Return the name of an interface in a rule or in a NAT target. A joined VM is named NETWORK/DOMAIN. */
export const referenceTo = (nic: Nic) => (nic.portgroup ? `${nic.network}/${nic.domain}` : nic.name);

/** Check whether another VM in the network has the same name, so that the name may not refer to this VM. */
export function hasNamesake({ interfaces }: Subject, nic: Nic): boolean {
  const isNamesake = ({ node, network, domain }: Nic) =>
    node !== nic.node && network === nic.network && domain === nic.domain;
  return Boolean(nic.portgroup) && interfaces.some(isNamesake);
}

export const addressesOf = (nic: Nic) => nic.addresses.map((address) => address.split("/")[0]);

/** Return the name that the file needs for a bare name or an address, if that belongs to only one endpoint. */
export function completeName(interfaces: Nic[], text: string): string {
  const matches = interfaces.filter((nic) => [nic.node, nic.domain, ...addressesOf(nic)].includes(text));
  const references = new Set(matches.map(referenceTo));
  return references.size === 1 ? referenceTo(matches[0]) : text;
}

export function endpointChoices(interfaces: Nic[]): Choice[] {
  return [...Map.groupBy(interfaces, referenceTo)]
    .map(([value, nics]) => ({ value, label: nics.flatMap(addressesOf).join(", ") }))
    .sort((a, b) => compareNames(a.value, b.value));
}

/** Return a phrase such as "a, b and 7 more". */
export function listSome(names: string[]): string {
  const hidden = names.length - MAX_LISTED_NAMES;
  const shown = hidden > 1 ? [...names.slice(0, MAX_LISTED_NAMES), `${hidden} more`] : names;
  return new Intl.ListFormat("en-GB").format(shown);
}

export function unusedName(wish: string, taken: string[], limit = Infinity): string {
  let name = wish.slice(0, limit);
  for (let number = 2; taken.includes(name); number++)
    name = wish.slice(0, limit - String(number).length) + number;
  return name;
}
