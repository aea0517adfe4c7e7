"""The graph algorithms: forwarding paths, connected components and path MTUs."""
