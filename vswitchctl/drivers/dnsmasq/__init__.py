"""Run dnsmasq as the DHCP and DNS service of a network, and restart dnsmasq if it exits."""
