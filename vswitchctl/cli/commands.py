"""Lazy loading of commands: each by its name, in the order of --help, and its file.

Typer reads the signature of each function that it makes a command of, which for all of them takes longer than
most commands have to do. So only the typed one is loaded; all are for --help, and for an unknown name.
"""

from __future__ import annotations

from importlib import import_module
from typing import Any, Final

import typer
from typer.core import TyperGroup
from typer.main import get_group

FILES: Final = {
    "run": "daemon",
    "up": "daemon",
    "restart": "daemon",
    "down": "daemon",
    "status": "status",
    "init": "init",
    "validate": "validate",
    "plan": "plan",
    "apply": "apply",
    "confirm": "confirm",
    "destroy": "apply",
    "verify": "verify",
    "show": "show",
    "graph": "graph",
    "history": "history",
    "rollback": "history",
    "flows": "flows",
    "trace": "trace",
    "acls": "acls",
    "migrate": "migrate",
    "evacuate": "migrate",
    "migrations": "migrations",
    "events": "events",
    "ui": "ui",
    "top": "top",
    "convert": "convert",
    "version": "info",
    "schema": "info",
    "macs": "macs",
    "conns": "conns",
    "meters": "meters",
    "doctor": "doctor",
    "completion": "completion",
    "acl": "acl",
    "group": "acl",
    "node": "node",
    "vm": "vm",
    "import": "import_topology",
    "token": "token",
    "pki": "pki",
    "db": "db",
    "host": "host",
    "lab": "lab",
}


class Commands(TyperGroup):
    """The commands of `vswitchctl`."""

    def list_commands(self, ctx: typer.Context) -> list[str]:  # type: ignore[override]
        return list(FILES)

    def get_command(self, ctx: typer.Context, cmd_name: str) -> Any:  # type: ignore[override]
        if cmd_name not in self.commands:
            # For an unknown name, Typer suggests a similar one of all commands.
            for file in [FILES[cmd_name]] if cmd_name in FILES else dict.fromkeys(FILES.values()):
                self.commands.update(commands_of(file))
        return self.commands.get(cmd_name)


def commands_of(file: str) -> dict[str, Any]:
    """The commands of a file of this package, by name."""
    app, module = typer.Typer(), import_module(f"vswitchctl.cli.{file}")
    if hasattr(module, "register"):  # it has groups of commands
        module.register(app)
    else:
        for name in (name for name, its_file in FILES.items() if its_file == file):
            app.command()(getattr(module, name))
    return dict(get_group(app).commands)
