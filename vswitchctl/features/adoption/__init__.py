"""Switch the VMs of a libvirt network or a Linux bridge, which keeps all of its services.

An adopted network gets our switch, and keeps every service of libvirt and of the host. A copy of those
services would be wrong as soon as their owner changed, so the file repeats none of libvirt's facts.

The facts of libvirt
--------------------
The host of an adopted network reports its bridge, its addresses, its MTU and its forward mode in one row of
the table `Member`. The row lets the daemon keep the link while libvirt is silent, and lets other hosts plan a
change. When a topology is read, these facts complete its *effective* form, as the joined NICs do, so the
compiler, traces and lists see an ordinary network with an external Linux bridge. If libvirt gives the
reported bridge to another network, the compiler drops the link at once.

libvirt sends no event for a lease or for `virsh net-update`, so the daemon watches the files that it writes
for dnsmasq. A NIC's lease becomes the address in its row. An address that only the guest has claimed never
does, so no rule follows it. A declared NIC keeps its row too, which gives it its lease if the file has no
`ip`, and lets a plan see that it stays when its node is deleted.

A guest that is configured statically rarely releases its lease. While a NIC has both a lease and another
static host, the daemon therefore asks it with ARP every 5 seconds, and ignores the lease once the guest
replies only at the fixed address.

The move
--------
The libvirt network keeps running, so no crash can lose its definition. A NIC leaves its bridge only when the
link to that bridge forwards. The kernel datapath cannot take a port of a Linux bridge, so a move has two
steps, and the next daemon finishes an interrupted one. If a VM's port disappears, `bundle_load` sends its
frames to the Linux bridge, because libvirt starts the VM there again.

The switch must pass whatever the bridge has passed:

- A stateful ACL drops a reply that leaves by a second NIC, so an ACL without a real rule is left out of the
  effective topology.
- A tagged frame is switched with its tag, but never routed.
- A DNAT rule of the host, and a route to a subnet behind a VM, still lead from one VM to another.

DNAT rules of the host
----------------------
`link_filter.py` passes a request from one VM through the host to another, and
`openflow_apps/switching/host_replies.py` returns the reply the same way:

    client --> switch --> link --> host (DNAT) --> link --> switch --> server
    client <-- switch <-- link <-- host        <-- link <-- switch <-- server    by a learned flow

The packets that the link's filter takes pass the host's IP firewall, where `physdev` does not match them, but
neither the bridge's own rules nor its MAC learning. Hairpin mode on the link would avoid that, but would also
return every flooded frame to the switch, and would show it a VM's MAC address on the wrong port.

A firewall matters more than this path, so the filter takes no packets while ebtables or the nftables family
`bridge` has a rule on their way, or iptables has one with `physdev`, as it does for libvirt's network
filters. A rule does not count if it names another input port, or only accepts whatever is bridged. While the
filter yields, `status` names the rule's chain in a warning if a DNAT rule may lead from the network back into
it.

The daemon notices the first such rule within 5 seconds, and empties the filter when it stops, but not when it
crashes. The rules of `ebtables-legacy` cannot be listed, so they count as present while its modules are
loaded. `iptables-legacy` announces no change, so restart the daemon after you add its first `physdev` rule.

The link has a static forwarding entry for each NIC on its switch, up to 800, and the filter takes only the
packets from those addresses. The bridge learns any other sender as usual, so a DNAT rule does not lead that
sender to an adopted VM. An entry is not sticky, which lets it follow a VM that libvirt starts in the Linux
bridge while the daemon is stopped.

The replies must pass the host's conntrack too, although they are addressed to the other VM. The switch
therefore learns a flow for each TCP or UDP connection that the host routes from the subnet back into it, and
sends its replies to the host. The ACLs of both VMs apply as usual. ICMP errors are not diverted.

A connection that is older than the move has no such flow, and its server may send first. Just before a pass
takes a NIC out of the Linux bridge, it therefore reads the translated connections from the host's conntrack,
and lets the switch learn each one from a packet-out that goes nowhere. These flows count against the share of
the unknown addresses. A connection is reset if its server sends before its client does, and if it either
exceeds that share or begins during the move itself.

Each client NIC with a known address may have 4,096 such flows, and all other addresses share as many, so a
guest fills only its own share unless it forges addresses. A flow ends 10 seconds after the server's FIN or
reset, and otherwise after 124 minutes without a TCP reply or 2 minutes without a UDP reply. While a client
uses a service through the host, each of its direct connections to that service needs its own datapath flow.
An older, wider flow can still take the very first reply, so that the client has to repeat that request. A
direct connection that reuses all ports of a remembered one has the same replies, and fails until that flow
ends.

Port forwards
-------------
libvirt's firewall rejects new connections into a NAT network, so a forward takes the router's own way through
the host. The guests know only the host's MAC address for their gateway. For each packet that a forward's
target sends there, the switch therefore looks up the connection in the router's conntrack zone, and passes
only the replies to the router. The host masquerades a VM that uses a forward, so the target's denials are
applied on the link to the host. Linux deletes an entry whose first reply is a reset during that lookup, so on
the kernel datapath, the router cannot translate the reset of a closed port.

In the effective topology, such a router has no source NAT, so a guest cannot use it to pass the host's
firewall. Its address is the subnet's own, such as 192.168.122.0, because libvirt may lease any other. A
router with nothing to do is left out together with its exit, so it costs the host nothing.

NICs that wait for their rules
------------------------------
libvirt starts VMs before the daemon can plug them. The daemon therefore lists the NICs that have rules under
`/var/lib/libvirt/vswitchctl`, and the libvirt hook locks their ports in the Linux bridge. The lock needs
Linux 5.18, and ends when the daemon takes the device out of the bridge, so nothing has to undo it. The
list covers the declared NICs of all networks, whether or not they are adopted.

On a host without the hook of the package, the daemon keeps a copy of its own (`holding_hook.py`).

A DHCP and DNS service of the topology
--------------------------------------
With the key `dhcp`, the switch passes DHCP and DNS for the host's address to the topology's service. That
service sends its ARP requests with the host's MAC address, so no neighbour cache changes.

Adoptions of release 0.13.0
---------------------------
A topology from that release has the key `adopted.mac`. It is still valid, and runs with the service above.
The API converts it whenever a file or a generation comes in, and the network's host converts the stored one,
also after a restore. That write is refused until all hosts can read its result.

The conversion (`conversion.py`) needs the libvirt network to run, and the service stays if anything differs
from libvirt's definition. Otherwise, the host first gives libvirt a static host for each fixed address, and
requests each VM's lease in its place, because dnsmasq resolves only the names of its leases. The key
`addresses` stays, whereas the names under NETWORK.internal end, which the conversion says.
"""
