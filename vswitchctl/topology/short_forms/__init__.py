"""Expand the shorthand syntax of a topology file. For example, `bridge: br0` becomes a link.

This step runs before validation, which accepts only the full syntax. It works on a copy, because changing a
value in place would also change its YAML aliases. Generated values keep the shorthand's line number.
"""

from vswitchctl.topology.loading.marked_data import MarkedDict
from vswitchctl.topology.short_forms.automatic_subnets import expand_automatic_subnets
from vswitchctl.topology.short_forms.bridge_keys import expand_bridge_keys, take_bridge_keys
from vswitchctl.topology.short_forms.expansion import Expansion
from vswitchctl.topology.short_forms.host_bridges import expand_host_bridges
from vswitchctl.topology.short_forms.host_port_acl import imply_host_port_acl
from vswitchctl.topology.short_forms.name_lists import expand_name_lists
from vswitchctl.topology.short_forms.single_tenant import imply_tenant
from vswitchctl.topology.short_forms.size import check_size
from vswitchctl.topology.short_forms.through_host import expand_through_host
from vswitchctl.topology.short_forms.vpn_clients import expand_vpn_clients, link_vpn_clients

__all__ = ["Expansion", "expand"]


def expand(data: MarkedDict, *, partial: bool = False) -> Expansion:
    """Expand the shorthand syntax of a document, and return the result together with any errors.

    If `partial` is true, the document is only a part of a stored topology, and may refer to bridges that are
    defined elsewhere.
    """
    expansion = Expansion(data)
    expand_name_lists(expansion)
    imply_tenant(expansion, partial=partial)
    imply_host_port_acl(expansion, partial=partial)
    expand_automatic_subnets(expansion)
    expand_vpn_clients(expansion, partial=partial)
    keys = take_bridge_keys(expansion)
    host_bridges = expand_host_bridges(expansion, keys)
    expand_bridge_keys(expansion, keys, host_bridges.resolve_in_part if partial else host_bridges.resolve)
    if not partial:
        link_vpn_clients(expansion, host_bridges)
    expand_through_host(expansion, host_bridges)
    check_size(expansion)
    return expansion
