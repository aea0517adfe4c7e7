"""Take a host out of service without cutting traffic, and say what still depends on it."""
