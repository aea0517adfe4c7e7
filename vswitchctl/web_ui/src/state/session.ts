/** The user's role. The web UI uses the role to hide actions, and the daemon enforces it. */

import { computed, signal } from "@preact/signals";
import type { Schemas } from "../api/client";

export const caller = signal<Schemas["CallerView"] | undefined>(undefined);
/** The milliseconds by which the daemon's clock is ahead of the browser's. */
export const clockOffset = signal(0);
export const isOperator = computed(() => caller.value !== undefined && caller.value.role !== "viewer");
export const isTenant = computed(() => Boolean(caller.value?.tenant));
