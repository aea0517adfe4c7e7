"""Provide the name and the schema file of the intent database, which are needed to start ovsdb-server.

The schema's version follows ovsdb(7). MAJOR increases if a table or column is removed or changes its meaning.
MINOR increases if a table or column is added, and older daemons then keep working. PATCH increases if only a
constraint changes.

`ovsdb-tool convert` upgrades a standalone database file. `ovsdb-client convert` upgrades the database of a
running server, which may be clustered.
"""

from importlib.resources import files
from pathlib import Path

DATABASE = "vswitchctl"
"""The name of the database in the schema and in OVSDB requests (RFC 7047)."""


def schema_path() -> Path:
    """Return the path of the file `vswitchctl.ovsschema` in the installed package."""
    return Path(str(files("vswitchctl.intent") / "vswitchctl.ovsschema"))
