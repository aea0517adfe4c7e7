"""Join hosts to a cluster, take them out of service, and recover from their failure."""
