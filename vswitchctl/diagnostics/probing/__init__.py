"""Send a traced packet from the port of its source, and say what the guests do with it.

A probe is a packet-out into table classify, with the source's port as `in_port`. Packet sockets on the
devices of its first and its last port see what follows. It needs no flow, so nothing remains if the daemon
dies, and an idle daemon has no thread or socket for it.

Trace first
-----------
Every packet is traced before it is sent, with the same source port, which selects the target of a port
forward. The trace supplies the frame, the two ports, and the next hop that each guest should use. It also
shows whether audit mode would record the packet.

After silence, a second SYN follows from another port, because the first may have been lost while a router
resolved its next hop, or may have met an open connection. An echo request comes last, if it may be sent and
leads to the same port. Each SYN waits 1.1 seconds, which covers the interval at which Linux repeats an ARP
request, and that echo request waits half as long.

Read the health once
--------------------
A health check waits 1.5 seconds if any VM of the host is silent at one of its addresses. All traces of a
probe therefore share one reading. On the host that gets the request, that reading may be a result of the last
30 seconds, unless it has a fault that could stop the probe. Faults inside a guest never stop it. If an end
does not show that it works, the verdict quotes the latest finding about that end. Like a trace, it can miss a
fault that began in the last three seconds.

Recognise the frames
--------------------
A random token is the sequence number of the SYN, or the data of the echo request, because NAT changes
neither. A socket filter passes only ARP, ICMP, IPv6 fragments and the TCP segments with that token. The
parser treats these as untrusted, and keeps only addresses and numbers. If a socket overflows, a missing frame
proves nothing, so the outcome of silence is `unknown`.

An ARP request counts as evidence only if it has the probed address as its sender, stays unanswered, and comes
from a guest that has not replied. Nothing shows whether the probe has caused it. A request for the peer in
another subnet proves a wrong mask or route either way, whereas one for a third machine only suggests a wrong
gateway.

End the connection
------------------
The SYN-ACK reaches the source, whose reset shows which next hop it really uses. If that reset is missing or
goes elsewhere, the host sends its own, as it does after silence. Conntrack entries are left to expire,
because deleting them could hit an open connection with the same ports.

Other hosts
-----------
The daemon that gets the request asks the host of the last port to watch, the host of the source to send, and
the first of them for its report. Each step needs a grant (`intent/reports/migration_grants.py`). A watch that
is not collected ends by a timer.
"""
