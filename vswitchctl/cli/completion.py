"""The `completion` command, which prints the completion script for bash, zsh or fish."""

from enum import StrEnum
from typing import Annotated

import typer
lazy from typer.completion import get_completion_inspect_parameters, shell_complete

from vswitchctl.cli.common.context import OutOption
from vswitchctl.cli.common.output import print_document
from vswitchctl.cli.common.output_file import printed_to

COMPLETION_VARIABLE = "_VSWITCHCTL_COMPLETE"
"""The environment variable through which the shell asks vswitchctl for tab completions.

The Typer library dictates the variable's name.
"""

BASH = """\
_vswitchctl_completion() {
    local IFS=$'\\n' line="${COMP_LINE:0:COMP_POINT}" current before words
    IFS=$' \\t' read -ra words <<< "$line"
    if [[ $line == *[[:space:]] ]]; then words+=(""); fi
    COMPREPLY=( $( env COMP_WORDS="$line" COMP_CWORD=$(( ${#words[@]} - 1 )) \\
        _VSWITCHCTL_COMPLETE=complete_bash "$1" 2>/dev/null ) )
    # Bash splits words at a colon, but the name of an endpoint contains a colon: web1:eth0.
    current="${words[${#words[@]} - 1]}"
    if [[ $current == *:* && $COMP_WORDBREAKS == *:* ]]; then
        before="${current%"${current##*:}"}"
        COMPREPLY=( "${COMPREPLY[@]#"$before"}" )
    fi
}
complete -o default -F _vswitchctl_completion vswitchctl
"""


class Shell(StrEnum):
    BASH = "bash"
    ZSH = "zsh"
    FISH = "fish"


def completion(
    ctx: typer.Context,
    shell: Annotated[Shell, typer.Argument(metavar="SHELL", help="The shell: bash, zsh or fish.")],
    output: OutOption = None,
) -> None:
    """Print the completion script for a shell. The script completes commands, options and names.

    To enable completion in bash, run 'source <(vswitchctl completion bash)'. To enable completion
    permanently, add that line to ~/.bashrc.
    """
    with printed_to(output):
        _print_script(ctx, shell)


def _print_script(ctx: typer.Context, shell: Shell) -> None:
    if shell is Shell.BASH:
        print_document(BASH)
        return
    prepare()
    shell_complete(ctx.find_root().command, {}, "vswitchctl", COMPLETION_VARIABLE, f"source_{shell.value}")


def prepare() -> None:
    """Initialize the Typer library's support for shell completion.

    Typer skips this initialization because vswitchctl passes `add_completion=False`.
    """
    get_completion_inspect_parameters()
