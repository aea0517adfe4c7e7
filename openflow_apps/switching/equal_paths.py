"""The flows that share the connections to declared endpoints among the paths of equal cost.

They override the lookup flows of `l2.py`, which still serve every frame that must take the first path.
"""

from collections.abc import Iterator
from dataclasses import dataclass

from openflow_apps.switching import l2, learning
from vswitchctl.model.flow import Flow
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.switch import RemoteMacs, Switch
from vswitchctl.pipeline.actions import group, load, resubmit
from vswitchctl.pipeline.app import BuiltFromParts, Part
from vswitchctl.pipeline.cookies import cookie
from vswitchctl.pipeline.encode import Template, Var
from vswitchctl.pipeline.fields import ETH_DST, ETH_TYPE, ETH_TYPE_IPV4, ETH_TYPE_IPV6, IP_FRAG
from vswitchctl.pipeline.registers import FIRST_PATH, NAT_IN_REPEATED, NETWORK
from vswitchctl.pipeline.tables import L2_LEARNING, L2_LOOKUP, Table

FRAGMENT = 120
"""The flows that mark fragments have a higher priority than every lookup."""

_ANY_FRAGMENT = (1, 1)

# The hash costs a recirculation, and a packet that NAT has handled twice may have none left.
_SHARE = Template(
    L2_LOOKUP,
    l2.SHARED,
    {NETWORK: Var("network"), ETH_DST: Var("mac"), FIRST_PATH: 0, NAT_IN_REPEATED: 0},
    [group(Var("group"))],
)
# Only the first fragment of a datagram has ports, so the others would get another hash.
_FRAGMENTS = [
    Template(
        L2_LOOKUP,
        FRAGMENT,
        {ETH_TYPE: ethertype, IP_FRAG: _ANY_FRAGMENT, FIRST_PATH: 0},
        [load(FIRST_PATH, 1), resubmit(L2_LOOKUP)],
    )
    for ethertype in (ETH_TYPE_IPV4, ETH_TYPE_IPV6)
]
# The later bridges learn an undeclared sender, so its frames must always arrive on the same port.
_UNDECLARED_SENDER = Template(
    L2_LEARNING,
    learning.UNKNOWN + 1,
    {NETWORK: Var("network"), FIRST_PATH: 0},
    [load(FIRST_PATH, 1), resubmit(L2_LEARNING)],
)


@dataclass(frozen=True)
class EqualPaths(BuiltFromParts):
    """The app for paths of equal cost. It adds no flow to a bridge that has one path to every endpoint."""

    name: str = "equal_paths"
    tables: tuple[Table, ...] = ()
    reads: tuple[str, ...] = ("owner", "networks", "path_groups")

    def parts(self, switch: Switch) -> Iterator[Part]:
        """Yield the flows for the endpoints of each other bridge, and the flows for the exceptions."""
        if not switch.path_groups:
            return
        yield Part("fragments", (switch.owner,), _fragment_flows)
        tags = set[int]()
        for path_group in switch.path_groups:
            for target in path_group.targets:
                tags.add(target.tag)
                yield Part((target.tag, target.switch), (path_group.number, target), _lookup_flows)
        for network in switch.networks:
            if network.learns and network.tag in tags:
                yield Part(network.tag, (network.owner, network.tag), _undeclared_sender_flows)


def _fragment_flows(owner: Owner) -> Iterator[Flow]:
    return (template(cookie(owner)) for template in _FRAGMENTS)


def _lookup_flows(number: int, target: RemoteMacs) -> Iterator[Flow]:
    for mac, owner in target.macs:
        yield _SHARE(cookie(owner), network=target.tag, mac=mac, group=number)


def _undeclared_sender_flows(owner: Owner, tag: int) -> Iterator[Flow]:
    yield _UNDECLARED_SENDER(cookie(owner), network=tag)


APP = EqualPaths()
