"""This example builds a fat tree with networkx. docs/tutorials/fat-tree.md shows what you can do with it.

Each pod has a layer of edge bridges and one of aggregation bridges, and the core bridges connect the pods.
A vertex such as ("edge", 1, 2) becomes the node edge-1-2.
"""

from itertools import product

import networkx as nx

PODS = 4

pods = range(1, PODS + 1)
positions = range(1, PODS // 2 + 1)

topology = nx.Graph(name="fat-tree", networks={"fabric": {"subnets": ["10.50.0.0/16"]}})
for pod, upper, other in product(pods, positions, positions):
    topology.add_edge(("agg", pod, upper), ("edge", pod, other))
    topology.add_edge(("agg", pod, upper), ("core", upper, other))
nx.set_node_attributes(topology, "bridge", "kind")

servers = []
for pod, position in product(pods, positions):
    server = f"srv-{pod}-{position}"
    topology.add_node(server, kind="namespace", network="fabric", ip=f"10.50.{pod}.{position}/16")
    topology.add_edge(server, ("edge", pod, position))
    servers.append(f"{server}:eth0")

topology.graph["expect"] = {"reachable": [servers]}
