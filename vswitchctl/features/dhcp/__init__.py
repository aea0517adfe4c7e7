"""The DHCP and DNS service of a network, which dnsmasq provides."""
