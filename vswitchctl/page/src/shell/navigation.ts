/** The entries of the main navigation, and the views that belong to each entry. */

import { Activity, FileCode, History, Waypoints, type LucideIcon } from "lucide-preact";
import type { ComponentType } from "preact";
import { EditorView, HistoryView } from "../editor";
import { MapView } from "../maps";
import { TrafficView } from "../traffic";

interface Entry {
  title: string;
  section?: string;
  icon: LucideIcon;
  /** The views by the first part of their address. The entry links to the first view. */
  views: Record<string, ComponentType>;
  isHiddenFromTenants?: boolean;
}

export const NAVIGATION: Entry[] = [
  { title: "Map", icon: Waypoints, views: { map: MapView } },
  {
    title: "Traffic",
    section: "Monitor",
    icon: Activity,
    views: { traffic: TrafficView, path: TrafficView, drops: TrafficView },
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
