"""The flows of distributed routers and their next hops."""
