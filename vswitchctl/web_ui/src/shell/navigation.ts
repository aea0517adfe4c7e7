/** The entries of the main navigation, and the views that belong to each entry. */

import {
  Activity,
  Bell,
  FileCode,
  History,
  LayoutDashboard,
  ListFilter,
  Monitor,
  Network,
  Router,
  Server,
  Shield,
  Waypoints,
  type LucideIcon,
} from "lucide-preact";
import type { ComponentType } from "preact";
import { EditorView, HistoryView } from "../editor";
import { MapView } from "../maps";
import type { ViewName } from "../state/manual";
import { TrafficView } from "../traffic";
import { AclDetail, AclsView, GroupDetail } from "../views/acls";
import { EventsView } from "../views/events";
import { FlowsView } from "../views/flows";
import { HostDetail, HostsView } from "../views/hosts";
import { NetworkDetail, NetworksView, PortGroupDetail, QosDetail } from "../views/networks";
import { DomainDetail, NodeDetail } from "../views/node";
import { Overview } from "../views/overview";
import { RouterDetail, RoutersView } from "../views/routers";
import { TenantDetail, TopologyDetail } from "../views/topologies";
import { VmsView } from "../views/vms";

interface Entry {
  title: string;
  section?: string;
  icon: LucideIcon;
  /** The views by the first part of their address. The entry links to the first view. */
  views: Partial<Record<ViewName, ComponentType>>;
  isHiddenFromTenants?: boolean;
}

export const NAVIGATION: Entry[] = [
  {
    title: "Overview",
    icon: LayoutDashboard,
    views: { overview: Overview, trouble: Overview, topology: TopologyDetail, tenant: TenantDetail },
  },
  { title: "Map", icon: Waypoints, views: { map: MapView } },
  {
    title: "Hosts",
    section: "Inventory",
    icon: Server,
    views: { hosts: HostsView, host: HostDetail },
    isHiddenFromTenants: true,
  },
  {
    title: "VMs",
    section: "Inventory",
    icon: Monitor,
    views: { vms: VmsView, node: NodeDetail, domain: DomainDetail },
  },
  {
    title: "Networks",
    section: "Inventory",
    icon: Network,
    views: { networks: NetworksView, network: NetworkDetail, portgroup: PortGroupDetail, qos: QosDetail },
  },
  {
    title: "Routers and NAT",
    section: "Inventory",
    icon: Router,
    views: { routers: RoutersView, router: RouterDetail },
  },
  {
    title: "ACLs",
    section: "Inventory",
    icon: Shield,
    views: { acls: AclsView, acl: AclDetail, group: GroupDetail },
  },
  {
    title: "Traffic",
    section: "Monitor",
    icon: Activity,
    views: { traffic: TrafficView, path: TrafficView, drops: TrafficView },
  },
  { title: "Flows", section: "Monitor", icon: ListFilter, views: { flows: FlowsView } },
  {
    title: "Events",
    section: "Monitor",
    icon: Bell,
    views: { events: EventsView },
    isHiddenFromTenants: true,
  },
  {
    title: "Editor",
    section: "Configure",
    icon: FileCode,
    views: { edit: EditorView },
    isHiddenFromTenants: true,
  },
  {
    title: "History",
    section: "Configure",
    icon: History,
    views: { history: HistoryView, changes: HistoryView },
    isHiddenFromTenants: true,
  },
];
