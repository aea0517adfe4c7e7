"""Propose the first topology file of a site, for `init` and the web UI."""
