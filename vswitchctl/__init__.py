"""vswitchctl builds virtual networks from topology files. docs/design/ describes the architecture."""

__version__ = "0.15.0"
