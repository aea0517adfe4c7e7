"""Describe a plan in terms of the topology file: changed objects, addresses and traffic."""
