/** The pages of the manual to which the web UI links. The daemon serves the manual at /manual/. */

import type { Schemas } from "../api/client";

type Page = `${"how-to" | "concepts" | "reference"}/${string}`;

const WEB_UI = "how-to/use-the-web-ui";
const TROUBLESHOOTING = "how-to/troubleshoot";

const PAGES = {
  /** By the first part of a view's address, or by its first two parts if a tab has a page of its own. */
  views: {
    overview: WEB_UI,
    trouble: TROUBLESHOOTING,
    topology: "concepts/model",
    tenant: "concepts/model",
    map: WEB_UI,
    find: WEB_UI,
    hosts: "how-to/maintain-a-cluster",
    "hosts/bridges-and-uplinks": "how-to/connect-a-lan",
    host: "how-to/maintain-a-cluster",
    vms: "how-to/connect-a-vm",
    "vms/mirrors": "how-to/capture-packets",
    "vms/migrations": "how-to/migrate-a-vm",
    "vms/unmanaged": "how-to/adopt-running-vms",
    node: "how-to/connect-a-vm",
    domain: "how-to/adopt-running-vms",
    networks: "how-to/set-up-dhcp",
    "networks/port-groups": "how-to/connect-a-vm",
    "networks/qos": "how-to/limit-rates",
    network: "how-to/set-up-dhcp",
    portgroup: "how-to/connect-a-vm",
    qos: "how-to/limit-rates",
    routers: "how-to/route-between-networks",
    "routers/nat": "how-to/set-up-nat",
    router: "how-to/route-between-networks",
    acls: "how-to/filter-traffic",
    "acls/dns-names": "how-to/allow-dns-names",
    "acls/assertions": "how-to/assert-reachability",
    acl: "how-to/filter-traffic",
    group: "reference/acls",
    traffic: WEB_UI,
    "traffic/matrix": "how-to/verify-isolation",
    drops: WEB_UI,
    flows: WEB_UI,
    path: "how-to/trace-a-packet",
    events: "reference/events",
    edit: "reference/topology",
    history: "how-to/apply-a-change",
    changes: "how-to/apply-a-change",
  },
  /** By the kind of the component that has a problem. */
  problems: {
    host: TROUBLESHOOTING,
    switch: TROUBLESHOOTING,
    libvirt: TROUBLESHOOTING,
    uplink: "how-to/connect-a-lan",
    bond: "how-to/connect-a-lan",
    vlan: "how-to/connect-a-lan",
    tunnel: TROUBLESHOOTING,
    link: TROUBLESHOOTING,
    gateway: TROUBLESHOOTING,
    "next-hop": "how-to/route-between-networks",
    exit: "how-to/reach-the-internet",
    nat: "how-to/set-up-nat",
    dhcp: "how-to/set-up-dhcp",
    "address-range": "how-to/set-up-dhcp",
    "vm-interface": TROUBLESHOOTING,
    "vm-name": "how-to/connect-a-vm",
    mirror: "how-to/capture-packets",
    vpn: "how-to/connect-a-laptop",
    "forward-target": "how-to/set-up-nat",
  },
} as const satisfies { views: Record<string, Page>; problems: Record<Schemas["HealthView"]["kind"], Page> };

/** The type check asks for a page when a view is added. */
export type ViewName = keyof typeof PAGES.views;

function lookUp(pages: Record<string, Page>, key: string): Page | undefined {
  return Object.hasOwn(pages, key) ? pages[key] : undefined;
}

const hrefOf = (page: Page) => `/manual/${page}.html`;

export function manualOfView(view: string, tab = ""): string {
  return hrefOf(lookUp(PAGES.views, `${view}/${tab}`) ?? lookUp(PAGES.views, view) ?? WEB_UI);
}

export function manualOfProblem(kind = ""): string {
  return hrefOf(lookUp(PAGES.problems, kind) ?? TROUBLESHOOTING);
}
