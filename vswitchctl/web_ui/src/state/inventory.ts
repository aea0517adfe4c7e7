/** The lists of objects that the views share. */

import { api, body } from "../api/client";
import { recordRates } from "./rate_history";
import { Resource } from "./resource";
import { isTenant } from "./session";

export const COUNTER_INTERVAL_MS = 4000;
const HEALTH_INTERVAL_MS = 10_000;

/** Send a request for a list that tenants may not read. A tenant gets an empty list. */
async function unlessTenant<Item>(request: () => Promise<{ data?: Item[] }>): Promise<{ data?: Item[] }> {
  return isTenant.peek() ? { data: [] } : request();
}

export const networkMap = new Resource((options) => api.GET("/map", options));
export const hosts = new Resource((options) => unlessTenant(() => api.GET("/hosts", options)));
export const topologies = new Resource((options) => api.GET("/topologies", options));
export const tenants = new Resource((options) => api.GET("/tenants", options));
export const networks = new Resource((options) => api.GET("/networks", options));
export const subnets = new Resource((options) => api.GET("/subnets", options));
export const addresses = new Resource((options) => api.GET("/addresses", options));
export const portGroups = new Resource((options) => api.GET("/portgroups", options));
export const routers = new Resource((options) => api.GET("/routers", options));
export const routes = new Resource((options) => api.GET("/routes", options));
export const natRules = new Resource((options) => api.GET("/nat", options));
export const interfaces = new Resource((options) => api.GET("/interfaces", options));
export const vms = new Resource((options) => api.GET("/vms", options));
export const adoptable = new Resource((options) => unlessTenant(() => api.GET("/vms:adoptable", options)));
export const vpnClients = new Resource((options) => unlessTenant(() => api.GET("/vpn-clients", options)));
export const migrations = new Resource((options) => api.GET("/migrations", options));
export const acls = new Resource((options) => api.GET("/acls:summary", options));
export const groups = new Resource((options) => api.GET("/groups", options));
export const qosProfiles = new Resource((options) => api.GET("/qos", options));
export const aclRules = new Resource((options) => api.GET("/acls", options), COUNTER_INTERVAL_MS);
export const learnedAddresses = new Resource(
  (options) => api.GET("/acls/names", options),
  COUNTER_INTERVAL_MS,
);
export const healthChecks = new Resource(
  (options) => api.GET("/health:objects", options),
  HEALTH_INTERVAL_MS,
);
export const portRates = new Resource(async (options) => {
  const reply = await unlessTenant(() => api.GET("/top", { ...options, params: { query: { by: "port" } } }));
  recordRates(reply.data ?? []);
  return reply;
}, COUNTER_INTERVAL_MS);

/** The complete topologies, for the few settings that no list contains. */
export const documents = new Resource(async (options) => {
  const data = [];
  for (const { name } of await body(api.GET("/topologies", options))) {
    const detail = await body(api.GET("/topologies/{name}", { ...options, params: { path: { name } } }));
    data.push({ ...detail.document, generation: detail.view.generation });
  }
  return { data };
});
