"""Recovery from failures: a host boots without the database, and a VM follows a restart on any host."""
