"""Ask a LAN for its IPv6 routers before a change takes their IPv6 from an interface.

See `topology/queries/lan_ipv6.py` for the two ways in which that happens.
"""

from collections.abc import Iterator
from typing import Final, NamedTuple

from vswitchctl.changes.harms.harm import Harm, PlannedChange, Risk
from vswitchctl.drivers.lan_probe import ROUTERS, Question, find_holders
from vswitchctl.features.lan.claims import Lan, find_lans, find_obstacle
from vswitchctl.model.concerns import concerning
from vswitchctl.model.document.placement import HOME
from vswitchctl.model.entity_id import Section
from vswitchctl.model.views.warnings import WarningView
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.topology.queries.lan_ipv6 import (
    has_same_ipv6_users,
    has_unlisted_ipv6,
    list_ipv6_users,
    lists_only_ipv4,
)
from vswitchctl.topology.similar_names import list_some

ROUND_SECONDS: Final = scaled(0.3)
"""A router may delay its answer by half a second (MAX_RA_DELAY_TIME, RFC 4861 section 10)."""


class _Loss(NamedTuple):
    """The users that lose the IPv6 of a LAN, if it has any."""

    network: str
    lan: Lan
    users: tuple[str, ...]

    @property
    def question(self) -> Question:
        return Question(self.lan.devices, self.lan.vlan, ROUTERS)


def _list_losses(change: PlannedChange) -> Iterator[_Loss]:
    if change.before is None:
        return
    old = change.before.declared
    new = change.declared.topology
    for name, lans in find_lans(change.before).items():
        if name not in new.networks or not lists_only_ipv4(new.networks[name]):
            continue
        if not has_unlisted_ipv6(old.networks[name]):
            continue  # The change names the subnet or the key that it removes.
        if has_same_ipv6_users(old, new, name):
            continue
        denies = has_unlisted_ipv6(new.networks[name])
        had_ipv6 = {
            user.name for user in list_ipv6_users(old, name) if user.may_choose and not user.is_denied
        }
        remaining = (user for user in list_ipv6_users(new, name) if user.name in had_ipv6) if had_ipv6 else ()
        users = tuple(user.name for user in remaining if not user.may_choose or (denies and user.is_denied))
        if users:
            yield from (_Loss(name, lan, users) for lan in lans)


def _list_risks(change: PlannedChange) -> Iterator[Risk]:
    return (Risk(loss.lan.host, Section.NETWORKS.id(loss.network)) for loss in _list_losses(change))


def _find_ended_ipv6(change: PlannedChange) -> Iterator[WarningView]:
    local = (loss for loss in _list_losses(change) if loss.lan.host in (HOME, change.loop.host))
    losses = [loss for loss in local if loss.lan.has_link]
    obstacles = {loss: find_obstacle(loss.lan) for loss in losses}
    try:
        routers = find_holders({one.question for one in losses if not obstacles[one]}, (), ROUND_SECONDS)
    except OSError as error:
        routers = {}
        obstacles = dict.fromkeys(losses, f"the probe failed: {error}")
    for loss in losses:
        entity = Section.NETWORKS.id(loss.network)
        if loss.question in routers:
            yield WarningView(
                code="lan-ipv6-ends",
                entity=entity,
                message=f"the router {routers[loss.question]} offers IPv6 on {loss.lan}, and network "
                f"'{loss.network}' lists no IPv6 subnet. Port security or a denial of that network would "
                f"therefore also cut IPv6 to the internet for {list_some(loss.users)}",
                remedy="add the LAN's IPv6 subnet to the network's 'subnets'",
                concern=concerning("users", *loss.users),
            )
        elif obstacles[loss]:
            message = f"it is unknown whether {loss.lan} has IPv6 that would end, because {obstacles[loss]}"
            yield WarningView(code="lan-not-asked", entity=entity, message=message)


LAN_IPV6_ENDS: Final = Harm("lan-ipv6-ends", _find_ended_ipv6, _list_risks)
