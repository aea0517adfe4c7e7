"""vswitchctl builds a virtual network from a declared graph. docs/design/ describes the architecture."""

__version__ = "0.5.0"
