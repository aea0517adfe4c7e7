"""VXLAN and Geneve tunnels between hosts, and the underlay network that carries them."""
