"""Store what the hosts report about themselves, such as their status and their migrations."""
