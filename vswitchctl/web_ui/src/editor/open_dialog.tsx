/** The open dialog that changes a topology, and the loading of its code when it is first used. */

import { signal } from "@preact/signals";
import type { ComponentType, VNode } from "preact";
import { useQuery } from "../state/resource";
import { Failure } from "./feedback";

/** The dialog is not a child of its button, because a live table may remove the button's row. */
export const openDialog = signal<VNode | null>(null);

/** The error of an apply whose dialog was closed before the reply arrived. */
export const unseenFailure = signal("");

export function closeDialog() {
  openDialog.value = null;
}

/** A browser remembers a failed import: "fetch a single module script" in the HTML standard. */
const NOT_LOADED = new Error("This part of the web UI could not be loaded. Reload the page.");

export function lazy<Props extends object>(load: () => Promise<ComponentType<Props>>) {
  return (props: Props) => {
    const { data, error } = useQuery(async () => ({ Component: await load() }), []);
    return data ? <data.Component {...props} /> : <Failure error={error && NOT_LOADED} />;
  };
}
