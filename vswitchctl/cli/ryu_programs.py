"""Stand in for one of Ryu's programs in a sandbox. The arguments are the program's name and its arguments."""

import sys
lazy from importlib.metadata import version

from vswitchctl import __version__
from vswitchctl.runtime.process_name import set_process_name
lazy from vswitchctl.cli import main as command_line
lazy from vswitchctl.cli.common.output import print_text


def main(name: str, arguments: list[str]) -> None:
    set_process_name(name)  # This comes before the slow imports, during which `killall` must work too.
    if "--version" in arguments:
        print_text(f"{name} (vswitchctl {__version__} with os-ken {version('os-ken')})")
        return
    command = ["app"] if name == "ryu" else ["app", "run"]
    command_line.main([*command, *arguments])


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2:])
