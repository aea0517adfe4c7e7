"""Configure the WireGuard device that carries the encrypted tunnels."""
