"""Query OpenFlow flows: filter them, match them against a packet, and show names instead of IDs."""
