"""A plan in the terms of the topology file: changed objects, changed addresses and affected traffic."""
