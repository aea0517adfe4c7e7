"""The types of the ICMPv6 messages that tests send."""

NS, NA, RS, RA, REDIRECT, MLD2 = 135, 136, 133, 134, 137, 143
