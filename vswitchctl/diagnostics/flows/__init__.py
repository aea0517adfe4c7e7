"""Query OpenFlow flows: filter them, match them against a packet, and show names instead of IDs.

Queries for flows, MAC addresses, connections and queues read the switch itself, and never the daemon's copy,
because users often want to know whether the two agree.

Concurrent queries share one read of a bridge, but not across the start or the end of a reconcile pass. A
query that starts after an `apply` has finished therefore never shows the earlier state.

To bound the memory, flows stay in the switch's binary format until they are sent, and a sorted query keeps no
more than its limit.

The source line of a flow comes from the intent database instead of the flow, so an edit that only moves lines
needs neither a new generation nor a compilation.

OpenFlow 1.4 does not report how long a flow has been idle, so a learned MAC address shows its age and its
idle timeout instead.
"""
