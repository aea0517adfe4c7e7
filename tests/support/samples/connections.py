"""The two directions of a tracked connection."""

from vswitchctl.model.state.conntrack import Ends

THERE, BACK = Ends("10.0.0.1", "10.0.0.2", 1000, 80), Ends("10.0.0.2", "10.0.0.1", 80, 1000)
