"""Topologies that tests apply to a real switch, with the clients and servers that use them."""
