"""vswitchctl: declare a virtual network as a graph; see docs/design/ for the layers."""

__version__ = "0.5.0"
