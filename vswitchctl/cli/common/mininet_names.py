"""Explain a name that a command does not know because Mininet, and not a topology, has built the node."""

from collections.abc import Sequence

from vswitchctl.errors import NotFound, UserError, VswitchctlError
from vswitchctl.runtime import sandbox
lazy from vswitchctl.features.controllers.mininet.observe import list_node_names


def explain_mininet_name(error: VswitchctlError, arguments: Sequence[str]) -> VswitchctlError:
    knows_mininet = "trace" in arguments or "flows" in arguments
    if knows_mininet or not isinstance(error, NotFound) or not sandbox.is_inside():
        return error
    nodes = list_node_names()
    name = next((word for word in arguments if word in nodes), None)
    if name is None:
        return error
    return UserError(
        f"{name} belongs to a lab that Mininet has built, whose nodes only 'trace' and 'flows' know",
        "use Mininet's own prompt, or import the lab with 'vswitchctl import mininet'",
    )
