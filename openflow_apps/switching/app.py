"""The entry point of switching. Its three apps have different inputs, and are compiled separately."""

from openflow_apps.switching import arp_nd, l2, learning

APPS = [arp_nd.APP, l2.APP, learning.APP]
