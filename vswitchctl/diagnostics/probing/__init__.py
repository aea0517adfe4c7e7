"""Send a traced packet from the port of its source, and say what the guests do with it."""
