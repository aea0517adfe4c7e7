"""Refuse an emulated link that this host's kernel cannot provide."""

from __future__ import annotations

from vswitchctl.changes.feature_hooks import HostCheck, PlanHooks
from vswitchctl.changes.refuse import join_first
from vswitchctl.compiler.wiring_emulation import shaping_of
from vswitchctl.errors import Conflict
from vswitchctl.model.entity_id import Section
from vswitchctl.model.state.shaping import NO_NETEM
from vswitchctl.model.topology import link_name


def refuse_without_netem(host: HostCheck) -> None:
    links = [link for link in host.topology.links if link.emulate and shaping_of(link.emulate).needs_netem]
    if links and not host.read_has_netem():
        entities = [Section.LINKS.id(link_name(link)) for link in links]
        raise Conflict(
            f"{join_first(entities)}: {NO_NETEM}",
            "install the module sch_netem, or keep only 'rate' and 'queue' under 'emulate'",
        )


HOOKS = PlanHooks(refuse_on_host=refuse_without_netem)
