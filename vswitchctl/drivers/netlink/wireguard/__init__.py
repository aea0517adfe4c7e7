"""Configure the WireGuard devices of the encrypted tunnels and of the VPN hubs."""
