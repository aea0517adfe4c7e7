"""Send requests to the daemons of other hosts, and find out whether they are alive."""
