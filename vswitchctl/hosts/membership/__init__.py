"""Add and remove the hosts of a cluster, and manage their certificates. See docs/design/membership.md."""
