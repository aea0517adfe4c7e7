"""Encrypt the tunnels between hosts with the WireGuard implementation of the Linux kernel.

Encrypted tunnels are ordinary VXLAN or Geneve tunnels between loopback addresses that the hosts route through
WireGuard. A topology cannot mix them with plain tunnels, because a failover may move traffic to any tunnel.
Unlike IPsec, WireGuard needs no further daemon for its handshakes, so the hosts only exchange public keys.

The device
----------
Each host has one device, `vswitchctl-wg`, for all topologies, and routes its peers' *inner addresses* through
it. Encryption changes only the addresses of the tunnel ports, and not the flows, so adding or moving an
endpoint causes no request to WireGuard. An inner address lies in 127.128.0.0/9 and is a hash of the host's
name. Validation refuses a collision, which affects about one in 7,000 sites with 50 hosts.

The device is a host setting. WireGuard reports no changes, so the daemon reads it again every 10 seconds and
whenever a tunnel fails.

Failing closed
--------------
Ordinary inner addresses would leak in two ways. A host without the device would send plain tunnel packets
along its default route, and it would accept them from any device. A blackhole route and an nftables rule
could prevent that, but `nft flush ruleset` deletes the rule, and at boot Open vSwitch restores its tunnels
before the daemon can add either. Loopback addresses are safe in the kernel's default state:

- The device is down or missing. The route to 127.0.0.0/8 keeps the packets on the host, where no tunnel port
  matches them.
- A packet with an inner address arrives on another device. Linux drops it, because only the WireGuard device
  has `route_localnet`.
- A tunnel packet arrives for the underlay address. Open vSwitch drops it, because no tunnel port of the
  topology has that `local_ip`.
- A peer uses another's inner address. WireGuard drops the packet, because each peer has one allowed address.

`route_localnet` would let a peer reach services on 127.0.0.1. Before the device comes up, it therefore gets a
tc filter that accepts only UDP packets for the host's inner address and an overlay's port.

If another program turns on `route_localnet` elsewhere, outgoing packets stay encrypted. The daemon leaves the
setting alone, because that program may depend on it.

Keys
----
A host creates its private key when it first needs it, and publishes the public key in the table `Tunnel_Key`
of the intent database. Unless it is a database member, it can write only its own row, so its certificate
vouches for the key. The other hosts save the keys in `wireguard-peers.json`, for use while the database is
unreachable.
"""
