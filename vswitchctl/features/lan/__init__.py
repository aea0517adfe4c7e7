"""Physical LANs: uplinks, VLANs, gateway failover between hosts and loop detection."""
