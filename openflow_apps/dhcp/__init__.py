"""The flows that connect endpoints to their DHCP and DNS service."""
