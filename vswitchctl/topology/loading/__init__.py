"""Convert a parsed topology file to a `Topology` object, and report errors with line numbers."""
