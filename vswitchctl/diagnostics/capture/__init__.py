"""Capture the packets of an endpoint on any host, and follow the endpoint when it migrates.

A capture runs tcpdump on the endpoint's TAP or veth device. That device shows exactly what the endpoint sends
and receives, including the replies that the switch generates, and needs no flows or ports on either datapath.

Hosts and permissions
---------------------
The daemon opens a stream to the endpoint's host, and to at most 64 hosts to which it can migrate. It joins
the pcap records in the order of their arrival, with the timestamps of the capturing host, so the time can
jump at a migration. If a copy of the VM runs on a second host, the capture contains both.

A request to another host needs a grant for the one endpoint, because a host certificate alone must not give
access to payload.

Migration without a gap
-----------------------
The reconcile loop creates the port and the flows of a new device only once tcpdump is listening, so the
switch cannot forward a packet earlier. After 5 seconds, however, it continues with a warning. A capture can
also miss the first packets of a device in a Linux bridge, or of a TAP device that is still down when it gets
its port.

Each packet is delivered to only one of the VM's two devices, so there are no duplicates.

Lost packets
------------
A slow client never slows the endpoint down, because each daemon buffers 8 MiB and counts what does not fit.
tcpdump reports the kernel's drops only when it exits, so a client ends with `POST /captures:stop` and reads
the stream to its end. If tcpdump gets no processor time just before the device is deleted, it can miss the
last packets, which the daemon can count only without a filter.
"""
