"""Tell a user about running VMs that no topology has."""

import typer

from vswitchctl.cli.common import context
from vswitchctl.errors import VswitchctlError
from vswitchctl.runtime.plurals import counted
from vswitchctl.shell_words import shell_command
lazy from vswitchctl.model.state.host_network import HostNetwork
lazy from vswitchctl.model.views.vms import AdoptableView


def adoption_hints(ctx: typer.Context) -> list[str] | None:
    """Return a line for each network to adopt, or None if the daemon is stopped, too old or refuses."""
    try:
        with context.client(ctx) as client:
            views = client.list("/vms:adoptable", AdoptableView)
    except VswitchctlError:
        return None
    return [
        f"The {view.kind} '{view.name}' has {counted(len(view.vms), 'running VM')}. To take it over, run: "
        + shell_command("vswitchctl adopt", view.name)
        for view in views
    ]


def guessed_hints(host: HostNetwork) -> list[str]:
    """Recognise VMs without the daemon, by the names that libvirt gives to TAP devices."""
    taps = [one for one in host.interfaces if one.kind == "tun" and one.name.startswith("vnet")]
    # The bridges on which VMs wait for the daemon begin with "vs".
    bridges = {one.name for one in host.interfaces if one.kind == "bridge" and not one.name.startswith("vs")}
    return [
        f"The bridge '{bridge}' has running VMs. To take it over, start the daemon and run: "
        + shell_command("vswitchctl adopt", bridge)
        for bridge in sorted(bridges.intersection(tap.master for tap in taps))
    ]
