/** Identifies the user, and then starts to follow the site. */

import { computed, effect, signal } from "@preact/signals";
import { api, body, hasStatus, messageOf, token } from "../api/client";
import { sleep } from "../api/streams";
import { loadDrafts } from "../editor/drafts";
import { followEvents, pollEvents } from "../state/events";
import { watchHealth } from "../state/health";
import { hosts, networkMap } from "../state/inventory";
import { refresh } from "../state/resource";
import { caller, clockOffset, isTenant } from "../state/session";

const RETRY_INTERVAL_MS = 2000;

export const startError = signal("");
export const identifiedToken = signal("");
export const isLoaded = computed(
  () => Boolean(caller.value) && [networkMap, hosts].map(({ data }) => data.value).every(Boolean),
);

async function identifyUser(secret: string): Promise<void> {
  while (secret && secret === token.peek()) {
    try {
      const user = await body(api.GET("/caller"));
      // The data in memory belongs to the previous token, which may have been that of another person.
      const former = caller.value;
      if (former && (former.name !== user.name || former.tenant !== user.tenant)) return location.reload();
      if (user.time) clockOffset.value = Date.parse(user.time) - Date.now();
      if (!former) await loadDrafts(user);
      caller.value = user;
      identifiedToken.value = secret;
      return refresh();
    } catch (error) {
      startError.value = hasStatus(error, 401) ? "" : messageOf(error);
      await sleep(RETRY_INTERVAL_MS);
    }
  }
}

function followSite(): void {
  void watchHealth();
  if (isTenant.value) return;
  void followEvents();
  void pollEvents();
}

export function start(): void {
  token.subscribe((secret) => void identifyUser(secret));
  effect(() => {
    if (isLoaded.value) setTimeout(followSite); // The first view sends its requests first.
  });
  window.addEventListener("online", refresh);
  document.addEventListener("visibilitychange", () => document.hidden || refresh());
}
