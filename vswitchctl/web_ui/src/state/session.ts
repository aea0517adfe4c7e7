/** The user's role. The web UI uses the role to hide actions, and the daemon enforces it. */

import { computed, signal } from "@preact/signals";
import type { Schemas } from "../api/client";

export const caller = signal<Schemas["CallerView"] | undefined>(undefined);
export const isOperator = computed(() => caller.value !== undefined && caller.value.role !== "viewer");
export const isTenant = computed(() => Boolean(caller.value?.tenant));
