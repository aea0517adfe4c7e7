"""The flows of distributed routers and their next hops.

A gateway's MAC address is derived from names in the topology. The gateway exists on every bridge where frames
enter one of the router's networks from an endpoint, an uplink or a Linux bridge. It answers ARP, neighbour
solicitations and pings, and offers no other service.

Table mtu holds the routes into networks that have a lower MTU than another network of the same router on this
host, including its outside network. If VMs can send to the router, that also applies to every network with an
MTU below 1500. Otherwise, a router whose networks all have the same MTU has no flows there.

`features/routing/__init__.py` explains the design of the routers.
"""
