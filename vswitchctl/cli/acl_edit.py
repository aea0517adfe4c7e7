"""The `acl` and `group` commands, which show, set or remove one ACL or group of an applied topology."""

from pathlib import Path
from typing import Annotated, Literal

import typer
lazy import yaml

from vswitchctl.cli.acl_add.command import add
from vswitchctl.cli.apply import TIMEOUT, finish
from vswitchctl.cli.common import complete, context
from vswitchctl.cli.common.audit_commands import add_audit_commands
from vswitchctl.cli.common.complete import TopologyArgument
from vswitchctl.cli.common.context import (
    AcceptOption,
    JsonOption,
    OutOrFormatOption,
    TimeoutOption,
    WaitOption,
)
from vswitchctl.cli.common.list_command import add_list_command
from vswitchctl.cli.common.output import print_document, print_findings, print_json
from vswitchctl.cli.common.output_file import printed_to
from vswitchctl.cli.common.policy_plan import plan_current_policy, plan_policy_change, read_current
from vswitchctl.cli.node import DryRunOption, exit_with_plan
from vswitchctl.cli.plan import VerboseOption, announce_interruptions
lazy from vswitchctl.model.state.intent import PolicyChange
lazy from vswitchctl.topology.loading.policy_file import load_entry

Section = Literal["acls", "groups"]

NameArgument = Annotated[
    str,
    typer.Argument(
        metavar="NAME", help="The name of the ACL or group in the topology.", autocompletion=complete.policies
    ),
]
EntryArgument = Annotated[
    Path,
    typer.Argument(
        metavar="FILE",
        readable=False,
        help=(
            "A YAML or JSON file that defines the ACL or group. The file can contain only that definition, "
            "or the whole topology."
        ),
    ),
]


SECTIONS: dict[str, Section] = {"acl": "acls", "group": "groups"}
"""Maps the commands `acl` and `group` to the sections of the topology file that they edit."""


def register(app: typer.Typer) -> None:
    for name, section in SECTIONS.items():
        noun = "ACL" if name == "acl" else name
        text = f"List, show, change or remove the {noun}s of a topology."
        commands = typer.Typer(name=name, help=text, no_args_is_help=True)
        add_list_command(commands, section, f"the {noun}s")
        commands.command("show", help=f"Print one {noun} in the syntax of a topology file.")(show)
        set_help = f"Add or replace one {noun}. The rest of the topology is not changed."
        commands.command("set", help=set_help)(put)
        remove_help = (
            f"Remove one {noun} from a topology. "
            f"The command fails if the topology still refers to that {noun}."
        )
        commands.command("remove", help=remove_help)(remove)
        if section == "acls":
            commands.command()(add)
            add_audit_commands(commands)
        app.add_typer(commands)


def _selected_section(ctx: typer.Context) -> Section:
    if ctx.parent is None or ctx.parent.info_name not in SECTIONS:
        raise TypeError(
            "internal error: a subcommand of 'vswitchctl acl' or 'vswitchctl group' was called without "
            "its parent command"
        )
    return SECTIONS[ctx.parent.info_name]


def show(
    ctx: typer.Context,
    topology: TopologyArgument,
    name: NameArgument,
    output: OutOrFormatOption = None,
    json: JsonOption = False,
) -> None:
    with context.client(ctx) as client:
        definition = client.policy(topology, _selected_section(ctx), name)
    with printed_to(output):
        if json:
            print_json({name: definition})
            return
        print_document(yaml.safe_dump(definition, sort_keys=False, default_flow_style=None).rstrip())


def put(
    ctx: typer.Context,
    topology: TopologyArgument,
    name: NameArgument,
    file: EntryArgument,
    dry_run: DryRunOption = False,
    accept: AcceptOption = None,
    wait: WaitOption = True,
    timeout: TimeoutOption = TIMEOUT,
    verbose: VerboseOption = False,
    json: JsonOption = False,
) -> None:
    change = load_entry(file, _selected_section(ctx), name, print_findings)
    with context.client(ctx) as client:
        if dry_run:
            _, stored = read_current(client, topology)
            exit_with_plan(plan_policy_change(client, stored, change), json, verbose)
        plan = announce_interruptions(lambda: plan_current_policy(client, topology, change), err=json)
        finish(
            client,
            client.change_policy(topology, change, accept=accept or ()),
            timeout if wait else None,
            json,
            plan,
        )


def remove(
    ctx: typer.Context,
    topology: TopologyArgument,
    name: NameArgument,
    dry_run: DryRunOption = False,
    accept: AcceptOption = None,
    wait: WaitOption = True,
    timeout: TimeoutOption = TIMEOUT,
    verbose: VerboseOption = False,
    json: JsonOption = False,
) -> None:
    change = PolicyChange(_selected_section(ctx), name, value=None)
    with context.client(ctx) as client:
        if dry_run:
            # Check that the ACL or group exists before previewing its removal.
            client.policy(topology, change.section, name)
            _, stored = read_current(client, topology)
            exit_with_plan(plan_policy_change(client, stored, change), json, verbose)
        finish(
            client,
            client.change_policy(topology, change, accept=accept or ()),
            timeout if wait else None,
            json,
        )
