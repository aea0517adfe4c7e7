"""The flows of network address translation (NAT)."""
