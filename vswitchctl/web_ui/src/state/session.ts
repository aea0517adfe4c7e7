/** The user's role. The web UI uses the role to hide actions, and the daemon enforces it. */

import { computed, signal } from "@preact/signals";
import { api, body, hasStatus, type Schemas } from "../api/client";

export const caller = signal<Schemas["CallerView"] | undefined>(undefined);
export const isOperator = computed(() => caller.value !== undefined && caller.value.role !== "viewer");
export const isTenant = computed(() => Boolean(caller.value?.tenant));

export async function readCaller(): Promise<Schemas["CallerView"]> {
  try {
    return await body(api.GET("/caller"));
  } catch (error) {
    if (!hasStatus(error, 404)) throw error;
  }
  // A daemon before release 0.8.0 does not report the role. It refuses the list of hosts only to tenants.
  try {
    await api.GET("/hosts");
    return { name: "", role: "operator", tenant: "" };
  } catch (error) {
    if (!hasStatus(error, 403)) throw error;
    return { name: "", role: "viewer", tenant: "unknown" };
  }
}
