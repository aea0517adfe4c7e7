"""List all CLI commands, and load each command on demand.

Loading every command is slow, so the CLI does that only to print the help or to suggest a fix for a typo.
"""

from importlib import import_module
from typing import Any, Final

import typer
from typer.main import get_group

from vswitchctl.cli.parsing.command_classes import Command, Group
from vswitchctl.cli.parsing.guesses import translate

SECTIONS: Final = {
    "Everyday commands": {
        "init": "init",
        "adopt": "adopt",
        "plan": "plan",
        "apply": "apply",
        "status": "status",
        "show": "show",
        "trace": "trace",
        "verify": "verify",
        "destroy": "apply",
    },
    "Start and stop the daemon": {
        "up": "daemon",
        "down": "daemon",
        "restart": "daemon",
        "run": "daemon",
        "service": "daemon",
        "sandbox": "sandbox",
    },
    "Work with topology files": {
        "validate": "validate",
        "compare": "compare",
        "export": "export",
        "graph": "graph",
        "convert": "convert",
        "import": "import_topology",
        "schema": "info",
    },
    "Change a running topology": {
        "acl": "acl_edit",
        "group": "acl_edit",
        "node": "node",
        "link": "link",
        "vpn": "vpn",
        "confirm": "confirm",
        "history": "history",
        "rollback": "history",
    },
    "Manage VMs": {
        "vm": "vm",
        "migrate": "migrate",
        "evacuate": "migrate",
        "migrations": "migrations",
    },
    "Observe and troubleshoot": {
        "doctor": "doctor",
        "warning": "warning",
        "ui": "ui",
        "events": "events",
        "ping": "ping",
        "exec": "execute",
        "capture": "capture",
        "top": "top",
        "acls": "acl_counters",
        "conns": "conns",
        "flows": "flows",
        "macs": "macs",
        "meters": "meters",
    },
    "Manage hosts and access": {
        "cluster": "cluster",
        "host": "host",
        "db": "db",
        "pki": "pki",
        "token": "token",
    },
    "Other commands": {
        "lab": "lab",
        "app": "app",
        "completion": "completion",
        "version": "info",
        "help": "help",
    },
}
"""The sections of `--help`. Each section maps command names to the modules that define the commands."""

OLDER_COMMANDS: Final = frozenset({"run", "acls", "conns", "macs", "meters", "migrations", "host", "pki"})
"""Only `help --all` lists these commands, because `up`, `show`, `events` or `cluster` covers their task."""

LISTS_ALL: Final = "vswitchctl.lists_all"
"""This key is set in `ctx.meta` if the help should include the older commands."""

FILES: Final = {name: file for section in SECTIONS.values() for name, file in section.items()}


class Commands(Group):
    """The commands of `vswitchctl`."""

    def list_commands(self, ctx: Any) -> list[str]:
        return list(FILES)

    def get_command(self, ctx: Any, cmd_name: str) -> Any:
        if cmd_name not in self.commands:
            # If the name is unknown, load all commands so that Typer can suggest a similar name.
            files = [FILES[cmd_name]] if cmd_name in FILES else dict.fromkeys(FILES.values())
            for file in files:
                self.commands.update(commands_of(file))
        return self.commands.get(cmd_name)

    def resolve_command(self, ctx: Any, args: list[str]) -> Any:
        # Do not expand command aliases during shell completion, because the user is still typing.
        return super().resolve_command(ctx, args if ctx.resilient_parsing else translate(args, FILES))

    def format_help(self, ctx: Any, formatter: Any) -> None:
        """Write the help page. List the commands before the options, because new users need them first."""
        self.format_usage(ctx, formatter)
        self.format_help_text(ctx, formatter)
        omitted = () if ctx.meta.get(LISTS_ALL) else OLDER_COMMANDS
        for title, names in SECTIONS.items():
            listed = [name for name in names if name not in omitted]
            self.write_commands(ctx, formatter, title, listed, width=max(map(len, FILES)))
        if omitted:
            formatter.write_paragraph()
            formatter.write_text(
                "To list the older and more specialised commands too, run: vswitchctl help --all"
            )
        records = [param.get_help_record(ctx) for param in self.get_params(ctx)]
        with formatter.section("Options"):
            formatter.write_dl([record for record in records if record is not None])
        self.format_epilog(ctx, formatter)


def commands_of(file: str) -> dict[str, Any]:
    """Import one CLI module, and return its commands by name, in the order that `--help` lists them."""
    app = typer.Typer(rich_markup_mode=None)
    module = import_module(f"vswitchctl.cli.{file}")
    names = [name for name, command_file in FILES.items() if command_file == file]
    # If the module defines a `register` function, let that function add the module's commands.
    if hasattr(module, "register"):
        module.register(app)
    else:
        for name in names:
            app.command()(getattr(module, name))
    _use_shared_classes(app)
    commands: dict[str, Any] = dict(get_group(app).commands)
    # The first dictionary sets the order, and the second adds any commands that SECTIONS omits.
    return {name: commands[name] for name in names} | commands


def _use_shared_classes(app: typer.Typer) -> None:
    for command in app.registered_commands:
        command.cls = Command
    for group in app.registered_groups:
        group.cls = Group
        if group.typer_instance is not None:
            _use_shared_classes(group.typer_instance)
