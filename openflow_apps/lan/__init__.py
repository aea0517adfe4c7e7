"""The flows and probe frames for physical LANs.

These are all the frames that vswitchctl itself originates on a physical LAN, each with its sender, its
standard, and the reason why it does no harm:

- ARP request from the gateway's address: The active or only host resolves or probes a neighbour. RFC 826
  defines it. Stale entries are refreshed by broadcast, at a limited rate.
- ARP request from 169.254.255.0/24: A standby host resolves a neighbour, or an uplink checks a next hop. RFC
  826 leaves the target MAC free, and RFC 3927 section 2.1 keeps machines out of this range. We use it without
  claiming it, and answer no request for it.
- ARP reply to 03:76:00:00:00:02: The active host shares a reply. No machine joins this group. The sender is
  the host itself, so a promiscuous receiver learns nothing false.
- ARP reply, solicited neighbour advertisement: The active host answers for a gateway or a NAT address, and a
  VM's host for its floating IP. RFC 826 and RFC 4861 section 7.2.4 define them. Only addresses of the file
  are answered.
- ARP announcement: A gateway, a NAT address or an endpoint's address has moved. NAT repeats it every minute.
  RFC 5227 section 2.3 defines its form. We do not probe first, and a failover repeats it faster than that RFC
  says, because the former host may still announce.
- ARP probe: A host checks whether the address of a VM that it wants to plug is in use. RFC 5227 section 2.1.1
  defines it for this purpose. It is also the last resort for a next hop, which departs from that meaning.
- Neighbour solicitation: A gateway resolves or probes a neighbour, or a host checks an address. The source is
  never `::`, so duplicate address detection ignores it (RFC 4862 section 5.4.3). On a shared LAN, it is
  link-local and changes no entry for the gateway.
- Unsolicited neighbour advertisement: A gateway or an endpoint's address has moved. It has the Override flag,
  and the Router flag for a router (RFC 4861 section 7.2.6). A failover exceeds that section's three
  repetitions.
- RARP request: A MAC address has moved to another uplink, or NAT refreshes its own. RFC 903 defines it. It
  names no IP address, and a RARP server's reply is ignored.
- ICMP errors, echo replies and TCP resets: A router or a rejecting ACL answers a packet. They follow RFC 1812
  section 4.3.2, RFC 4443 section 2.4 and RFC 9293, so no error answers a group or another error.
- Copy of an ARP or ND message to 03:76:00:00:00:01: A bridge tells the others about a neighbour. No machine
  joins this group, and the copy keeps the true sender.
- Health check of a port forward: The translating host checks a target on another host. It is unicast to a
  declared endpoint.
- Continuity check message: Each gateway host sends ten per second. It has the format of IEEE 802.1ag, but
  Open vSwitch's own group address, so no switch takes it for its own.
- VLAN probe and loop probe: A health check or an election tests the LAN. They have the Ethertype 0x9000 and
  the function "reply", which no device answers.
- LACP: A `balance-tcp` bond negotiates with the switch. Open vSwitch implements IEEE 802.1AX. The other modes
  send RARP when a member changes.

The DHCP service serves only endpoints, so neither its replies nor its router advertisements reach a LAN. The
health checks of VMs send their probes directly to the VM's device.
"""
