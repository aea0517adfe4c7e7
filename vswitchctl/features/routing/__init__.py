"""Distributed routing: gateways, routes, next hops and virtual IPs."""
