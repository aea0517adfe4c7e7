"""Keep the symbolic links through which Open vSwitch reaches the Unix sockets of users' controllers."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from pathlib import Path

from vswitchctl.model.document.controllers import LINK_PATTERN, UNIX, socket_link
from vswitchctl.reconcile.feature_hooks import RuntimeHooks
from vswitchctl.reconcile.host_setting import HostSetting, Problem, SettingInputs, Wanted
from vswitchctl.reconcile.passes import Pass, PassChanges
from vswitchctl.topology.queries.controllers import controlled_bridges


class SocketLinks(HostSetting[str, Path]):
    """Links each socket that an administrator has named into the run directory of Open vSwitch."""

    name = "the links to the sockets of controllers"

    def __init__(self, rundir: Callable[[], Path]) -> None:
        self._rundir = rundir

    def desired(self, inputs: SettingInputs) -> dict[str, Wanted[Path]]:
        links = {}
        for stored in inputs.intent.values():
            for name, node in controlled_bridges(stored.topology).items():
                address = node.controller or ""
                spec = inputs.desired.ovs.bridges.get(name)
                if spec is not None and address.startswith(UNIX):
                    links[socket_link(address)] = Wanted(Path(address.removeprefix(UNIX)), spec.owner)
        return links

    def read(self, wanted: Mapping[str, Path], inputs: SettingInputs) -> dict[str, Path]:
        return {link.name: link.readlink() for link in self._rundir().glob(LINK_PATTERN) if link.is_symlink()}

    def apply(self, difference: Mapping[str, Path | None], inputs: SettingInputs) -> dict[str, Problem]:
        for name, socket in difference.items():
            link = self._rundir() / name
            link.unlink(missing_ok=True)
            if socket is not None:
                link.symlink_to(socket)
        return {}

    def may_have_drifted(self, before: Pass, after: Pass, pass_changes: PassChanges) -> bool:
        """A restart of Open vSwitch may empty its run directory, and always causes a pass."""
        return any(spec.controller.startswith(UNIX) for spec in after.desired.ovs.bridges.values())


HOOKS = RuntimeHooks(settings=lambda context: [SocketLinks(lambda: context.appctl.rundir)])
