"""Accept the spellings of options that users know from kubectl, Incus and Terraform, such as `-o json`.

A command's own options take precedence. For example, `graph -o FILE` still names an output file.
"""

from collections.abc import Iterator, Sequence
from typing import Any, Final, NamedTuple

from vswitchctl.cli.parsing.guesses import REMOVE_RULE
from vswitchctl.errors import UserError

FORMAT_OPTIONS: Final = ("-o", "--output", "--format")
DATA_FORMATS: Final = ("json", "yaml")
FILE_OR_FORMAT: Final = "FILE|FORMAT"
"""The metavar of an option --output that takes both a file, such as shop.yaml, and a data format."""

TEXT_FORM: Final = "form"
"""The parameter of an option --format that chooses among forms of text, and so also takes a data format."""

JSON_FLAGS: Final = ("--json", "-json")
YAML_FLAG: Final = "--yaml"
FILE_OPTIONS: Final = ("-f", "--file", "--filename")
TAKES_FILE_OPTION: Final = ("validate", "plan", "apply", "convert", "graph", "verify", "up")
"""The commands that accept `-f FILE`.

`destroy` is not listed, because users may expect `destroy -f` to mean "force".
"""

OVERRIDABLE_OPTIONS: Final = ("wait", "timeout", "limit", "interval", "window", "sort", "form")
"""These options select no objects, so a later value may override the one in a shell alias or a script."""

OPTION_ADVICE: Final = {
    ("remove", "--rule"): REMOVE_RULE,
    ("remove", "--position"): REMOVE_RULE,
    ("apply", "--dry-run"): "to see what would change, use: vswitchctl plan FILE",
    ("apply", "-auto-approve"): "to apply without confirmation, add --yes",
    ("apply", "--auto-approve"): "to apply without confirmation, add --yes",
    ("destroy", "--dry-run"): "without --yes, the command shows the plan and asks before it deletes anything",
    ("destroy", "-auto-approve"): "to destroy without confirmation, add --yes",
    ("destroy", "--auto-approve"): "to destroy without confirmation, add --yes",
    ("destroy", "--force"): "to destroy without confirmation, add --yes",
    ("destroy", "-f"): "use vswitchctl destroy FILE, and add --yes to skip the confirmation",
}


class Word(NamedTuple):
    """One item of a command line: either an option with its value, or a positional argument.

    `typed` holds the user's original input, such as ["-o", "json"].
    """

    option: str | None
    value: str | None
    typed: Sequence[str]


def declared_options(command: Any) -> dict[str, Any]:
    """Map every spelling of a command's options, such as `-y` and `--yes`, to the option."""
    options = {}
    for param in command.params:
        if param.param_type_name == "option":
            for spelling in (*param.opts, *param.secondary_opts):
                options[spelling] = param
    return options


def split_words(arguments: Sequence[str], options: dict[str, Any]) -> Iterator[Word]:
    """Split a command line into positional arguments and options with their values.

    The separator `--` and all arguments after it are yielded as a single item.
    """
    position = 0
    while position < len(arguments):
        word = _word_at(arguments, position, options)
        yield word
        position += len(word.typed)


def _word_at(arguments: Sequence[str], position: int, options: dict[str, Any]) -> Word:
    text = arguments[position]
    if text == "--":
        return Word(option="--", value=None, typed=arguments[position:])
    if not text.startswith("-") or text == "-":
        return Word(option=None, value=text, typed=[text])
    if text.startswith("-o") and text != "-o":  # -ojson or -o=json
        return Word(option="-o", value=text.removeprefix("-o").removeprefix("="), typed=[text])
    if "=" in text:  # --format=json
        option, _, value = text.partition("=")
        return Word(option=option, value=value, typed=[text])
    if _takes_value(text, options) and position + 1 < len(arguments):  # --format json
        return Word(option=text, value=arguments[position + 1], typed=arguments[position : position + 2])
    return Word(option=text, value=None, typed=[text])


def _takes_value(option: str, options: dict[str, Any]) -> bool:
    if option in options:
        return not (options[option].is_flag or options[option].count)
    return option in (*FORMAT_OPTIONS, *FILE_OPTIONS)


def refuse_repeated_options(command: Any, arguments: Sequence[str], *, until_argument: bool) -> None:
    """Raise UserError if an option that takes one value has several, of which Click would keep the last.

    With `until_argument`, the words from the first positional argument on belong to another command.
    """
    options = declared_options(command)
    values: dict[str, str] = {}
    for word in split_words(arguments, options):
        if word.option is None and until_argument:
            return
        option = options.get(word.option or "")
        if option is None or option.multiple or word.value is None or option.name in OVERRIDABLE_OPTIONS:
            continue
        first = values.setdefault(option.name, word.value)
        if first != word.value:
            raise UserError(
                f"the option {word.option} takes one value, but it has '{first}' and '{word.value}'",
                "give the option only once",
            )


def requested_format(word: Word, options: dict[str, Any]) -> str:
    """Return the data format that an option such as `--json` or `-o yaml` requests, or ''.

    Raise UserError if the option requests an unsupported output format.
    """
    if word.option in JSON_FLAGS:
        return "json" if word.value is None else ""
    if word.option == YAML_FLAG:
        return "yaml" if word.value is None else ""
    if word.option not in FORMAT_OPTIONS:
        return ""
    name = (word.value or "").lower()
    declared = options.get(word.option or "")
    if declared is None:
        return _require_data_format(word, name, takes_file=False)
    if declared.metavar == FILE_OR_FORMAT:
        is_file_name = "." in name or "/" in name
        return "" if is_file_name else _require_data_format(word, name, takes_file=True)
    is_text_form = declared.name == TEXT_FORM
    return name if name in DATA_FORMATS and is_text_form else ""


def _require_data_format(word: Word, name: str, *, takes_file: bool) -> str:
    """Return `name` if it is a data format, and otherwise raise UserError."""
    if name not in DATA_FORMATS:
        raise _unknown_format_error(word, takes_file=takes_file)
    return name


def _unknown_format_error(word: Word, *, takes_file: bool) -> UserError:
    problem = f"there is no output format '{word.value}'" if word.value else f"{word.option} needs a format"
    remedy = f"use {word.option} json or {word.option} yaml, or omit the option to get text"
    if takes_file and word.value:
        remedy += f". To name a file, write ./{word.value}"
    return UserError(problem, remedy)


def command_arguments(command: Any, arguments: Sequence[str]) -> tuple[list[str], bool]:
    """Rewrite alternative spellings, such as `-o json`, to the options that the command declares.

    Also return whether the user asks for YAML, which is the output of `--json` in another syntax.
    """
    options = declared_options(command)
    if "--json" not in options and command.name not in TAKES_FILE_OPTION:
        # Do not rewrite the arguments of a command such as `lab exec`, which passes them to another program.
        return list(arguments), False
    has_argument = any(param.param_type_name == "argument" for param in command.params)
    takes_file = has_argument and command.name in TAKES_FILE_OPTION
    result: list[str] = []
    formats = set[str]()
    for word in split_words(arguments, options):
        is_unknown = word.option not in options
        data_format = requested_format(word, options) if "--json" in options else ""
        advice = OPTION_ADVICE.get((command.name, word.option or ""))
        if data_format:
            formats.add(data_format)
            result.append("--json")
        elif is_unknown and takes_file and word.option in FILE_OPTIONS and word.value:
            result.append(word.value)  # `apply -f FILE` becomes `apply FILE`.
        elif is_unknown and advice:
            raise UserError(f"{command.name} has no option {word.option}", advice)
        else:
            result += word.typed
    if len(formats) > 1:
        raise UserError("the options ask for both JSON and YAML", "choose one output format")
    return result, "yaml" in formats


def take_leading_formats(group: Any, arguments: Sequence[str]) -> tuple[list[str], list[str]]:
    """Remove `--json` or an option such as `-o yaml` if it precedes the subcommand.

    Return the remaining arguments, and the options to pass on to the subcommand.
    """
    options = declared_options(group)
    other_options: list[str] = []
    format_options: list[str] = []
    position = 0
    for word in split_words(arguments, options):
        if word.option is None:
            break
        position += len(word.typed)
        name = requested_format(word, options)
        if name:
            format_options.append("--json" if name == "json" else YAML_FLAG)
        else:
            other_options += word.typed
    return [*other_options, *arguments[position:]], format_options
