"""The three switching apps: ARP and ND suppression, layer 2 forwarding, and MAC learning.

They are separate apps so that each can be recompiled independently.
"""

from openflow_apps.switching import arp_nd, l2, learning

APPS = [arp_nd.APP, l2.APP, learning.APP]
