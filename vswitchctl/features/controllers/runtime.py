"""Keep the sockets in the run directory of Open vSwitch through which it reaches users' controllers."""

import os
from collections.abc import Callable, Mapping
from pathlib import Path

from vswitchctl.features.controllers.relay import Copier, Destination, Relay, error_file
from vswitchctl.model.document.controllers import LINK_PATTERN, UNIX
from vswitchctl.reconcile.feature_hooks import RuntimeHooks
from vswitchctl.reconcile.host_setting import HostSetting, Problem, SettingInputs, Wanted
from vswitchctl.reconcile.passes import Pass, PassChanges
from vswitchctl.topology.queries.controllers import controlled_bridges


class ControllerSockets(HostSetting[str, Destination]):
    """Links a controller's socket into the directory, or runs a relay there if a link would not do."""

    name = "the sockets for controllers"

    def __init__(self, ovs_rundir: Callable[[], Path], run_dir: Path) -> None:
        self._ovs_rundir = ovs_rundir
        self._run_dir = run_dir
        self._relays: dict[Path, Relay] = {}
        self._copier = Copier()

    def desired(self, inputs: SettingInputs) -> dict[str, Wanted[Destination]]:
        sockets = {}
        for stored in inputs.intent.values():
            for name, node in controlled_bridges(stored.topology).items():
                spec = inputs.desired.ovs.bridges.get(name)
                if spec is not None and spec.controller.startswith(UNIX):
                    destination = Destination(node.controller or "", frozenset(node.protocols))
                    sockets[spec.controller.removeprefix(UNIX)] = Wanted(destination, spec.owner)
        return sockets

    def read(self, wanted: Mapping[str, Destination], inputs: SettingInputs) -> dict[str, Destination]:
        paths = {*self._ovs_rundir().glob(LINK_PATTERN), *self._relays}
        return {path.name: self._read_destination(path) for path in paths}

    def _read_destination(self, path: Path) -> Destination:
        """Return where a socket leads. The address is empty if Open vSwitch cannot use the socket."""
        if path.is_symlink() and not _has_own_user(path.parent):
            return Destination(f"{UNIX}{path.readlink()}")
        if path in self._relays and path.is_socket():
            return self._relays[path].destination
        return Destination("")

    def apply(
        self, difference: Mapping[str, Destination | None], inputs: SettingInputs
    ) -> dict[str, Problem]:
        for name, destination in difference.items():
            path = self._ovs_rundir() / name
            path.unlink(missing_ok=True)
            if path in self._relays:
                self._relays.pop(path).close()
            if destination is None:
                continue
            if destination.protocols or _has_own_user(path.parent):
                self._relays[path] = Relay(path, destination, self._copier, error_file(self._run_dir, name))
            else:
                path.symlink_to(destination.address.removeprefix(UNIX))
        if not self._relays:
            self._copier.release()
        return {}

    def may_have_drifted(self, before: Pass, after: Pass, pass_changes: PassChanges) -> bool:
        """A restart of Open vSwitch may empty its run directory, and always causes a pass."""
        return any(spec.controller.startswith(UNIX) for spec in after.desired.ovs.bridges.values())

    def leave(self, inputs: SettingInputs) -> None:
        for relay in self._relays.values():
            relay.close()
        self._copier.release()


def _has_own_user(ovs_rundir: Path) -> bool:
    """Check whether Open vSwitch has its own user, as on RHEL, and so cannot open private sockets."""
    return ovs_rundir.stat().st_uid != os.geteuid()


HOOKS = RuntimeHooks(
    settings=lambda context: [ControllerSockets(lambda: context.appctl.rundir, context.run_dir)]
)
