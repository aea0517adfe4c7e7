"""The `app` command, which runs OpenFlow apps that were written for Ryu."""

import json
import os
import re
from pathlib import Path
from typing import Annotated, Any

import typer

from vswitchctl.cli.common import context
from vswitchctl.cli.common.output import note_line
from vswitchctl.errors import UserError, VswitchctlError
from vswitchctl.runtime import sandbox
lazy from vswitchctl.api_client.client import Client
lazy from vswitchctl.app_runner.launch import (
    RYU_CHECKOUTS,
    Options,
    become_manager,
    is_file_name,
    split_arguments,
)
lazy from vswitchctl.daemon.launch import running_settings
lazy from vswitchctl.model.document.controllers import controller_address

group = typer.Typer(help="Run your own OpenFlow controller.", no_args_is_help=True)


def register(app: typer.Typer) -> None:
    app.add_typer(group, name="app")


def _file_option(name: str, text: str) -> Any:
    return typer.Option(name, metavar="FILE", help=f"For an ssl: address, {text}.")


@group.command(context_settings={"ignore_unknown_options": True})
def run(
    ctx: typer.Context,
    files: Annotated[
        list[str],
        typer.Argument(
            metavar="APP...", help="The Python files of the apps, or modules such as ryu.app.ofctl_rest."
        ),
    ],
    listen: Annotated[
        str | None,
        typer.Option(
            "--listen",
            metavar="ADDRESS",
            help=(
                "Accept bridges at unix:/PATH, tcp:127.0.0.1:PORT or ssl:ADDRESS:PORT. Default: the socket "
                ".vswitchctl/app.sock in your home directory, and for root also the tcp: address that the "
                "applied bridges name. In a sandbox without such bridges, that is the ports 6653 and 6633."
            ),
        ),
    ] = None,
    observe_links: Annotated[
        bool, typer.Option("--observe-links", help="Discover the links between the bridges with LLDP.")
    ] = False,
    clear_tables: Annotated[
        bool,
        typer.Option(
            "--clear-tables",
            help="Delete the flows, groups and meters of each bridge when it first connects.",
        ),
    ] = False,
    wsapi_port: Annotated[
        int | None,
        typer.Option(
            "--wsapi-port",
            metavar="PORT",
            min=1,
            max=65535,
            help="Serve the REST routes of the apps on this port of loopback, to root and to you.",
        ),
    ] = None,
    config_files: Annotated[
        list[Path] | None,
        typer.Option("--config-file", metavar="FILE", help="Read the options of the apps from this file."),
    ] = None,
    user_flags: Annotated[
        Path | None,
        typer.Option("--user-flags", metavar="FILE", help="Import this file first, which registers options."),
    ] = None,
    ryu_source: Annotated[
        Path | None,
        typer.Option(
            "--ryu-source",
            metavar="DIR",
            help="Find Ryu's sample apps in this checkout of Ryu. Default: ~/ryu or /opt/ryu.",
        ),
    ] = None,
    verbose: Annotated[bool, typer.Option("--verbose", help="Print debug messages too.")] = False,
    key: Annotated[str, _file_option("--key", "the controller's private key")] = "",
    certificate: Annotated[str, _file_option("--certificate", "the controller's certificate")] = "",
    switch_ca: Annotated[str, _file_option("--switch-ca", "the CA certificate of the switches")] = "",
) -> None:
    """Run Ryu apps as the controller of the bridges that have the key 'controller'.

    The apps run on os-ken until you stop the command, and need neither root nor the daemon. You can also give
    the options that they register, and ryu-manager's options for logging, such as --log-file.
    """
    apps, settings = split_arguments(files)
    apps = [_with_sample_as_module(app) for app in apps]
    _check_apps(apps)
    if user_flags is not None and not user_flags.is_file():
        raise UserError(f"{user_flags} is not a file", "give --user-flags the path of a Python file")
    settings += [[f"--config-file={file}"] for file in config_files or ()]
    if wsapi_port is not None:
        settings.append([f"--wsapi-port={wsapi_port}"])
    if observe_links:
        settings.append(["--observe-links"])
    if verbose:
        settings.append(["--verbose"])
    tls_files = (key, certificate, switch_ca)
    address = _check_address(listen, tls_files)
    flags_file = str(user_flags.absolute()) if user_flags else ""
    samples = str(_find_samples(ryu_source)) if ryu_source else _find_usual_samples()
    bridges, ovs_remote = _find_bridges(ctx)
    become_manager(
        Options(apps, settings, flags_file, samples, address, *tls_files, bridges, ovs_remote, clear_tables)
    )


def _find_bridges(ctx: typer.Context) -> tuple[dict[str, str], str]:
    """Return the controller of each bridge on this host, and their database. Only root can ask for them."""
    if os.geteuid() != 0:
        return {}, ""
    try:
        settings = running_settings(context.settings(ctx))
        if not settings.api_socket.exists():
            # A new sandbox has no bridges yet, but its switch is about to start.
            return {}, settings.ovs_remote if sandbox.is_inside() else ""
        with Client(settings.api_socket) as client:
            return _read_controllers(client, settings.host), settings.ovs_remote
    except VswitchctlError as error:
        note_line(f"the applied bridges are unknown, so they may need --listen: {error.message}")
        return {}, ""


def _read_controllers(client: Client, host: str) -> dict[str, str]:
    # The replies stay plain JSON, because building the models of a topology would delay the apps.
    bridges = json.loads(client.send("GET", "/bridges", query={"host": host}))
    topologies = {bridge["name"]: bridge["topology"] for bridge in bridges if bridge["controlled"]}
    controllers = {}
    for topology in set(topologies.values()):
        document = json.loads(client.send("GET", f"/topologies/{topology}"))["document"]
        for name, node in document["nodes"].items():
            if topologies.get(name) == topology and node.get("controller"):
                controllers[name] = node["controller"]
    return controllers


def _with_sample_as_module(app: str) -> str:
    """Handouts name a sample by its path in an installation of Ryu, which this computer may not have."""
    sample = re.search(r"(?:^|/)ryu/app/(\w+)\.py$", app)
    if sample is None or Path(app).exists():
        return app
    note_line(f"{app} does not exist, so ryu.app.{sample[1]} takes its place")
    return f"ryu.app.{sample[1]}"


def _check_apps(apps: list[str]) -> None:
    if not apps:
        raise UserError("no app is given", "name its Python file, or put its module before the options")
    for app in apps:
        is_module = all(part.isidentifier() for part in app.split(".")) and not is_file_name(app)
        if not is_module and not (is_file_name(app) and Path(app).is_file()):
            raise UserError(
                f"{app} is not a Python file" if Path(app).exists() else f"the file {app} does not exist",
                "give the path of the app's file, or a module such as ryu.app.simple_switch_13",
            )


def _check_address(listen: str | None, tls_files: tuple[str, ...]) -> str:
    """Return the normal form of the address for --listen, which is empty if the option is missing."""
    try:
        address = "" if listen is None else controller_address(listen)
    except ValueError as error:
        raise UserError("the address for --listen is invalid", str(error)) from error
    tls_files_fit = all(tls_files) if address.startswith("ssl:") else not any(tls_files)
    if not tls_files_fit:
        raise UserError(
            "an ssl: address and the options --key, --certificate and --switch-ca belong together",
            "give all of them, or none",
        )
    return address


def _find_samples(checkout: Path) -> Path:
    samples = checkout.absolute() / "ryu" / "app"
    if not samples.is_dir():
        raise UserError(
            f"{checkout} has no folder ryu/app", "give --ryu-source the top folder of Ryu's source"
        )
    return samples


def _find_usual_samples() -> str:
    folders = (os.path.expanduser(f"{checkout}/ryu/app") for checkout in RYU_CHECKOUTS)  # noqa: PTH111 - There may be no home.
    return next(filter(os.path.isdir, folders), "")
