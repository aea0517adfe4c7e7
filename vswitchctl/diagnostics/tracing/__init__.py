"""The path of a packet through the switches, the verdict on it, and packets that are dropped."""
