"""The switching apps, from ARP and ND suppression to layer 2 forwarding, links and adopted networks.

They are separate apps so that each can be recompiled independently.
"""

from openflow_apps.switching import adopted, arp_nd, equal_paths, l2, learning, links

APPS = [arp_nd.APP, l2.APP, equal_paths.APP, learning.APP, links.APP, adopted.APP]
