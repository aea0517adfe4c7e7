"""Check the database and switch processes, their supervisor, and the daemon's listen addresses."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from vswitchctl import config_file
from vswitchctl.model.state.host_facts import HostFacts
from vswitchctl.model.views.doctor import FindingView
from vswitchctl.settings import PREFIX


def findings(facts: HostFacts) -> Iterator[FindingView]:
    """Report processes that crash or missed an update, a stopped supervisor, and unusable addresses."""
    yield from _check_updates(facts)
    for name, (problem, log) in sorted(facts.restarts.items()):
        yield FindingView(
            area="daemon", check=name, level="error", found=problem,
            remedy=f"find out why the process exits (it is restarted automatically): {log}",
        )  # fmt: skip
    if facts.unsupervised:
        yield FindingView(
            area="daemon",
            check="supervisor",
            level="error",
            found=(
                "the supervisor is not running, so the databases and Open vSwitch will not be restarted if "
                "they crash"
            ),
            remedy="start the supervisor: sudo vswitchctl up",
        )
    for setting, addresses in sorted(facts.absent.items()):
        yield FindingView(
            area="daemon",
            check=setting,
            level="error",
            found=(
                f"this host does not have the address {addresses}, so the daemon cannot be reached at that "
                "address"
            ),
            remedy=(
                f"add the address to the host, or correct the setting '{setting}'. The setting is in "
                f"the file {config_file.FILE} or in the environment variable "
                f"{PREFIX + setting.upper()}. Then run: vswitchctl restart"
            ),
        )


def _check_updates(facts: HostFacts) -> Iterator[FindingView]:
    warning = partial(FindingView, area="daemon", check="updates", level="warning")
    cluster = facts.database.cluster
    if cluster is not None and cluster.replaced_file:
        file = cluster.replaced_file
        yield warning(
            found=f"the update of {file} has not taken effect in the server of the intent database",
            remedy=(
                "wait two minutes: the daemon restarts the server if the new program runs and the other "
                "members can keep the quorum. To restart the server in any case, together with a private "
                "Open vSwitch if the host has one, run: sudo vswitchctl down && sudo vswitchctl up"
            ),
        )
    file = facts.switch.replaced_file
    if file:
        yield warning(
            found=f"the update of {file} has not taken effect in the private Open vSwitch",
            remedy=(
                "restart Open vSwitch, which interrupts the traffic of this host: sudo vswitchctl down && "
                "sudo vswitchctl up"
            ),
        )
