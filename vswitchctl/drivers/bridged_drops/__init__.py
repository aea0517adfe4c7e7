"""Find the chains of the host's firewall that may drop a packet between two machines in a Linux bridge.

No single packet can show that none is dropped, so this walks the chains. It decides only the conditions that
all such packets share: the bridge, its ports, the subnet, the IP version and the state of a valid connection.
Any other condition may match. A form of rule that it does not know can therefore cause a false alarm, but
cannot hide a drop. Rules that only log, count or mark are not judged.

`nftables.py` and `iptables.py` turn each rule into a `Step` for some `Traffic`, and `walk.py` follows those.
`bridge.py` describes the traffic of a real bridge, and keeps the answer until the rules change.
"""
