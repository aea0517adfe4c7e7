"""The intent database stores the applied topologies, their history and the status of each host."""
