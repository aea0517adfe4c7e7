"""List topologies, networks, endpoints, bridges, ports and addresses for the API."""
