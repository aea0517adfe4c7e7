"""The `app` command, which runs OpenFlow apps that were written for Ryu."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated, Any

import typer

from vswitchctl.cli.common.output import note_line
from vswitchctl.errors import UserError

group = typer.Typer(help="Run your own OpenFlow controller.", no_args_is_help=True)


def register(app: typer.Typer) -> None:
    app.add_typer(group, name="app")


def _file_option(name: str, text: str) -> Any:
    return typer.Option(name, metavar="FILE", help=f"For an ssl: address, {text}.")


@group.command()
def run(
    files: Annotated[list[Path], typer.Argument(metavar="FILE...", help="The Python files of the apps.")],
    listen: Annotated[
        str | None,
        typer.Option(
            "--listen",
            metavar="ADDRESS",
            help=(
                "Accept bridges at unix:/PATH, tcp:127.0.0.1:PORT or ssl:ADDRESS:PORT. Default: the socket "
                ".vswitchctl/app.sock in your home directory."
            ),
        ),
    ] = None,
    observe_links: Annotated[
        bool, typer.Option("--observe-links", help="Discover the links between the bridges with LLDP.")
    ] = False,
    verbose: Annotated[bool, typer.Option("--verbose", help="Print debug messages too.")] = False,
    key: Annotated[str, _file_option("--key", "the controller's private key")] = "",
    certificate: Annotated[str, _file_option("--certificate", "the controller's certificate")] = "",
    switch_ca: Annotated[str, _file_option("--switch-ca", "the CA certificate of the switches")] = "",
) -> None:
    """Run Ryu apps as the controller of the bridges that have the key 'controller'.

    The apps run unchanged on os-ken until you stop the command. They need neither root nor the daemon.
    """
    from vswitchctl.app_runner.launch import Options, become_manager, default_address
    from vswitchctl.model.document.controllers import LOCAL_PORT_WARNING, controller_address

    for file in files:
        if not file.is_file():
            raise UserError(f"{file} is not a file", "give the path of the app's Python file")
    try:
        address = controller_address(default_address() if listen is None else listen)
    except ValueError as error:
        raise UserError("the address for --listen is invalid", str(error)) from error
    tls_files = (key, certificate, switch_ca)
    tls_files_fit = all(tls_files) if address.startswith("ssl:") else not any(tls_files)
    if not tls_files_fit:
        raise UserError(
            "an ssl: address and the options --key, --certificate and --switch-ca belong together",
            "give all of them, or none",
        )
    if address.startswith("tcp:"):
        note_line(f"warning: {LOCAL_PORT_WARNING}")
    paths = [str(file.absolute()) for file in files]
    become_manager(Options(paths, address, observe_links, verbose, *tls_files))
