"""The network features. Each folder is one feature, and `vswitchctl/feature.py` describes its files."""
