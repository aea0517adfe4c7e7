"""The pydantic models that define the keys of the topology file."""
