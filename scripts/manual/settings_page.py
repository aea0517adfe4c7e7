"""Generate the reference of the settings from their descriptions in the code."""

import typer.main
from markup import escape, page, table

from vswitchctl.cli.main import app
from vswitchctl.config_file import CLIENT, FILE, PREFIX, VARIABLE
from vswitchctl.settings import Settings

INTRODUCTION = f"""\
The daemon and all commands read their settings from `{FILE}`. Write one `NAME = VALUE` on each line
of this file. A line that begins with `#` is a comment. A path must be absolute, but `token_file` and
`ca_file` may begin with `~`. After you change a setting of the daemon, run `vswitchctl restart`.

An environment variable overrides a setting in the file. The name of the variable is `{PREFIX}` followed by
the name of the setting in capital letters, such as `{PREFIX}LOG_LEVEL`. To read the settings from another
file, set `{VARIABLE}` to the path of that file. If `{VARIABLE}` is empty, no settings file is read."""


def settings_page() -> str:
    daemon_rows = [
        (f"`{name}`", escape(field.description or "")) for name, field in Settings.model_fields.items()
    ]
    client_rows = [
        (f"`{option.name}`", f"`{option.opts[0]}`", escape(getattr(option, "help", "")))
        for option in typer.main.get_command(app).params
        if option.name in CLIENT
    ]
    paragraphs = [
        INTRODUCTION,
        "## Settings of the daemon",
        table(("setting", "description"), daemon_rows),
        "## Settings of the commands",
        "If you omit a global option on the command line, the command uses the matching setting in the "
        "following table. The daemon does not use the settings in this table.",
        table(("setting", "option", "description"), client_rows),
    ]
    return page("Settings", "vswitchctl/settings.py", paragraphs)
