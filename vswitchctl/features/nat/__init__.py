"""Network address translation (NAT): source NAT, floating IPs and port forwards."""
