"""The flows that prevent address spoofing.

Port security checks only the frames of declared endpoints. The sender's MAC address inside ARP and neighbour
discovery must match the frame's source too, because receivers trust that field. DHCP server messages need the
key `dhcp_server`, and router advertisements and redirects need `router`.

An endpoint may use the link-local address that is derived from its MAC address (EUI-64), and any random one,
because Windows, macOS and NetworkManager choose those (RFC 7217). It may use neither the EUI-64 address of
another MAC address, nor one in fe80::/96, because administrators assign these, for example to routers.

All checked ports share the flows that do not match `in_port`. A port with one IPv4 and one IPv6 address adds
eleven flows to port_security and four flows to source_address.

Each MAC address under `allowed` gets its own copy of the flows that accept addresses, for its entry's
addresses and the interface's own. An allowed subnet is matched as one prefix. If every address is free, as
with `any_source`, only the MAC address is checked, and table source_address is skipped.

An IPv6 packet is dropped if its extension headers continue in the next fragment (RFC 7112). The kernel
datapath gives a later fragment with extension headers the same key (`parse_ipv6hdr` in
`net/openvswitch/flow.c`), so its cached flow can let such a packet pass.
"""
