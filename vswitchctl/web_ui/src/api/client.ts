/** The typed client of the REST API. `scripts/build-web-ui --check` generates its types from OpenAPI. */

import { signal } from "@preact/signals";
import createClient from "openapi-fetch";
import type { components, paths } from "../../openapi";

export type Schemas = components["schemas"];

const TOKEN_ITEM = "vswitchctl.key";

/** An error reply of the API (RFC 9457). The status is 0 if the daemon did not reply. */
export class ApiError extends Error {
  constructor(
    readonly status: number,
    readonly detail: string,
    remedy = "",
    readonly findings: Record<string, unknown>[] = [],
  ) {
    super(remedy ? `${detail}; ${remedy}` : detail);
  }
}

export function messageOf(error: unknown): string {
  if (error instanceof DOMException && error.name === "TimeoutError")
    return "the daemon did not reply in time";
  return error instanceof Error ? error.message : String(error);
}

export function hasStatus(error: unknown, status: number): boolean {
  return error instanceof ApiError && error.status === status;
}

/** The API token, or the access key of `vswitchctl ui`. Only this browser tab stores it. */
export const token = signal(sessionStorage.getItem(TOKEN_ITEM) ?? "");

/** The reason why the daemon refused the last token. */
export const refusal = signal("");

export function storeToken(secret: string): void {
  sessionStorage.setItem(TOKEN_ITEM, secret);
  token.value = secret;
}

/** Forget the token and reload. The browser asks first if the reload would abort an action. */
export function logOut(): void {
  sessionStorage.removeItem(TOKEN_ITEM);
  location.reload();
}

/** The paths to which the web UI posts requests that change nothing. */
const STORES_NOTHING = /:(plan[\w-]*|validate|read|edit)$|^\/api\/v1\/(trace|pings|probes|captures)/;

function storesChange({ method, url }: Request): boolean {
  return method === "POST" ? !STORES_NOTHING.test(new URL(url).pathname) : method !== "GET";
}

/**
 * Send a request, and repeat it once if no reply comes. Chromium drops its waiting requests with
 * ERR_NETWORK_CHANGED when its computer gets or loses an address, which a change of the topology can cause.
 */
function fetchTwice(request: Request): Promise<Response> {
  if (storesChange(request)) {
    const key = crypto.getRandomValues(new Uint32Array(4)).join("-");
    request.headers.set("Idempotency-Key", key);
  }
  return fetch(request.clone()).catch(() => fetch(request));
}

async function send(request: Request): Promise<Response> {
  const secret = token.peek();
  if (!secret) throw new ApiError(401, "you are not logged in");
  request.headers.set("Authorization", `Bearer ${secret}`);
  const response = await fetchTwice(request).catch((error) => {
    if (request.signal.aborted) throw error;
    // A browser does not say whether a failed request was sent.
    const doubt = storesChange(request)
      ? ". The change may have been stored, so check that before you repeat it"
      : "";
    throw new ApiError(
      0,
      `cannot connect to the daemon${doubt}`,
      "check that the daemon and 'vswitchctl ui' are still running",
    );
  });
  if (response.ok) return response;
  const problem: Partial<Schemas["Problem"]> = await response.json().catch(() => ({}));
  const detail = problem.detail || problem.title || response.statusText;
  // These remedies are meant for programs and for the command line.
  const isForOthers = response.status === 401 || problem.remedy?.includes("/openapi.json");
  const error = new ApiError(response.status, detail, isForOthers ? "" : problem.remedy, problem.findings);
  if (response.status === 401 && secret === token.peek()) {
    refusal.value = error.message;
    storeToken("");
  }
  throw error;
}

/** The API client. A request that fails throws ApiError. */
export const api = createClient<paths>({
  baseUrl: "/api/v1",
  headers: { Accept: "application/json" },
  fetch: send,
});

/** Return the body of a reply. */
export async function body<Reply extends { data?: unknown }>(
  request: Promise<Reply>,
): Promise<NonNullable<Reply["data"]>> {
  return (await request).data as NonNullable<Reply["data"]>;
}

/** An entry of the header Unreachable-Hosts, such as `"hv2";reason="it is silent"`. */
const UNREACHABLE_HOST = /("(?:[^"\\]|\\.)*")(?:;reason=("(?:[^"\\]|\\.)*"))?/g;

/** Return the hosts whose objects are missing from a list, because these hosts did not reply. */
export function unreachableHosts(response: Response): { host: string; reason: string }[] {
  const entries = (response.headers.get("Unreachable-Hosts") ?? "").matchAll(UNREACHABLE_HOST);
  return [...entries].map(([, host, reason]) => ({
    host: JSON.parse(host),
    reason: JSON.parse(reason ?? '""'),
  }));
}

/** Return the hosts whose objects are missing from a list, because these hosts are off for maintenance. */
export function absentHosts(response: Response): string[] {
  return JSON.parse(`[${response.headers.get("Absent-Hosts") ?? ""}]`);
}
