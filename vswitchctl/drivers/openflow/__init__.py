"""The OpenFlow driver, which changes flows in atomic bundles and detects changes by other programs."""

from vswitchctl.drivers.openflow.channel import Limits
from vswitchctl.drivers.openflow.driver import OpenFlowDriver
from vswitchctl.drivers.openflow.meters import ObservedMeters
from vswitchctl.drivers.openflow.observed import FlowFailure, ObservedFlows

__all__ = ["FlowFailure", "Limits", "ObservedFlows", "ObservedMeters", "OpenFlowDriver"]
