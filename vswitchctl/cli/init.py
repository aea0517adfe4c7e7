"""init: write a commented topology file to start from."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from vswitchctl.cli.common.context import JsonOption
from vswitchctl.cli.common.output import print_json, print_text
from vswitchctl.errors import UserError

TEMPLATE = """\
# VMs join the network by its name: virt-install --network network=vms ...
name: local
tenants: {main: {}}
networks:
  vms: {tenant: main, subnets: [10.1.0.0/24], gateway: 10.1.0.1, dhcp: true, libvirt: true}
routers:
  edge: {tenant: main, networks: [vms]}
nodes:
  br-local: {kind: bridge}
"""


def init(
    file: Annotated[Path, typer.Argument(metavar="[FILE]", help="The file to write.")] = Path(
        "topology.yaml"
    ),
    force: Annotated[bool, typer.Option("--force", help="Overwrite the file if it exists.")] = False,
    json: JsonOption = False,
) -> None:
    """Write a commented topology file to start from."""
    if file.exists() and not force:
        raise UserError(f"{file} already exists", "name another file, or add --force to overwrite it")
    file.write_text(TEMPLATE, encoding="utf-8")
    if json:
        print_json({"file": str(file)})
    else:
        print_text(f"Wrote {file}.")
