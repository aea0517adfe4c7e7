"""The DHCP and DNS service of a network, which dnsmasq provides.

A network with the `dhcp` key runs one dnsmasq on each bridge where it has endpoints, each in its own network
namespace. They all take their data from the topology, so the hosts give the same replies and need no shared
lease database. With `dhcp-authoritative`, each confirms the leases that another has granted.

The *keeper* (`drivers/dnsmasq/keeper.py`) outlives the daemon. It restarts dnsmasq, relays its DNS queries
and runs the DHCPv6 proxy. Leases and names therefore work while the daemon is stopped, which replies to
packet-ins would not.

Service traffic stays on the bridge
-----------------------------------
The switch sends an endpoint's DHCP requests to the local dnsmasq, whichever server they name, and keeps its
replies off the links. Requests from undeclared devices behind uplinks and Linux bridges are not intercepted,
because dnsmasq would refuse their leases from an external server.

Router advertisements
---------------------
dnsmasq sends the router advertisements, so IPv6 endpoints take its link-local address for their default
router. The switch therefore passes a packet to the gateway if it has the service's MAC address but is not
meant for it. In a network without an IPv6 gateway, the advertisements offer no default route. They offer
no SLAAC in a shared /64, because port security and the rules that name a VM must know each of its addresses.

A divided subnet (`topology/queries/own_prefixes.py`) has SLAAC, because every address in a VM's /64 is that
VM's. dnsmasq cannot tell each client another prefix, so the keeper sends all advertisements of such a network
(`drivers/dnsmasq/advertiser.py`).

Protection
----------
The service's frames bypass all ACLs, so an endpoint must not be able to choose their contents or destination.
These layers prevent that:

- Flows: The service may send only from its own addresses, and only endpoints on its bridge can reach it.
- Routing rules: `iif eth0 blackhole` discards each packet that is not for a local address.
- The tc filter on `eth0`: It accepts only DHCPv4, DNS, ping, ARP and neighbour discovery, without router
  advertisements, redirects, IP options or routing headers.
- DHCP checks in that filter: It drops DECLINE, which would disable a reservation for ten minutes, and relayed
  messages. It also drops messages with another client's `chaddr`, or with a `ciaddr` that would direct the
  reply elsewhere.
- DHCPv6 proxy: It replies only to the sender's MAC address, and limits the rate of each sender.

If the kernel lacks a feature for these, dnsmasq still runs, but the network is reported as failed.

dnsmasq runs unprivileged, so its files in `/run/vswitchctl-dhcp` override the unit's umask of 0077. The data
model keeps line breaks, quotation marks and `#` out of the user's text in them.

Records
-------
An alias is an address line, because a CNAME would need a restart. dnsmasq prefers its leases to a missing or
wildcard address, so an endpoint whose name a record overrides gets a lease without a name.

A wildcard is a setting and needs a restart. That happens without a plan if its target is a joined VM that
comes or goes, unless the VM has an assigned address. The pattern `/*.DOMAIN/` was tested with dnsmasq 2.90.

The DNS relay never learns of records, so they cannot change what another tenant resolves, or what its DNS
rules open.
"""
