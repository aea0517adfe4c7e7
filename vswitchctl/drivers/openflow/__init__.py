"""OpenFlow driver: flows as encoded bytes, changed in atomic bundles; a flow monitor reports drift."""

from vswitchctl.drivers.openflow.channel import Limits
from vswitchctl.drivers.openflow.driver import OpenFlowDriver
from vswitchctl.drivers.openflow.meters import ObservedMeters
from vswitchctl.drivers.openflow.observed import FlowFailure, ObservedFlows

__all__ = ["FlowFailure", "Limits", "ObservedFlows", "ObservedMeters", "OpenFlowDriver"]
