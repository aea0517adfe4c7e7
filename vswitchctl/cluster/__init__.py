"""Send requests to the daemons of other hosts, and manage the database cluster and its backups."""
