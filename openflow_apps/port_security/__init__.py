"""The flows that prevent address spoofing."""
