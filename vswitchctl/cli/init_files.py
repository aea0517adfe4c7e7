"""Check and write the topology file, and write the JSON Schema beside it."""

from pathlib import Path

from vswitchctl import durable
from vswitchctl.cli.common.output_file import replace_file
from vswitchctl.errors import UserError
from vswitchctl.runtime.disk_faults import write_error
from vswitchctl.shell_words import shell_word
from vswitchctl.starter.request import Template
lazy from vswitchctl.topology.load import load_text
lazy from vswitchctl.topology.schema import json_schema_text


def check_target(file: Path, *, force: bool) -> None:
    """Raise UserError if `init` cannot write the topology to this path.

    The file name must end in .yaml or .yml, and its directory must exist. An existing file is accepted only
    if `force` is true.
    """
    if file.is_dir():
        raise UserError(
            f"{file} is a directory", f"give the path of a file, such as {file / 'topology.yaml'}"
        )
    if file.suffix.lower() not in (".yaml", ".yml"):
        remedy = f"use a YAML file name, such as {file.with_suffix('.yaml')}"
        if str(file) in tuple(Template):
            remedy = f"to choose the template, write --template {file}"
        raise UserError(
            f"this command writes YAML, but the file name {file} does not end in .yaml or .yml", remedy
        )
    if not file.parent.is_dir():
        raise UserError(
            f"cannot write {file}: there is no directory {file.parent}", "create the directory first"
        )
    if not force and (file.exists() or file.is_symlink()):
        raise UserError(f"{file} already exists", "name another file, or add --force to overwrite it")


def check_text(text: str) -> None:
    """Raise UserError if the generated topology has an error or a warning."""
    findings = load_text(text, "yaml").findings
    if findings:
        finding = findings[0]
        raise UserError(
            f"these options would produce a topology file with an error at {finding.path}: {finding.message}",
            finding.remedy,
        )


def write_file(file: Path, text: str, *, force: bool) -> None:
    if force and file.is_file():
        replace_file(file, text.encode())
        return
    try:
        with file.open("w" if force else "x", encoding="utf-8") as target:
            target.write(text)
        if file.is_file():
            durable.sync(file)
    except OSError as error:
        raise write_error(
            f"cannot write {file}",
            file,
            error,
            (
                "specify an output file in another directory. To print the topology on standard output, "
                "use '-' as the file name"
            ),
        ) from error


def write_schema(file: Path, *, force: bool) -> str:
    """Write the JSON Schema file. Return an empty string on success, or a warning on failure."""
    text = json_schema_text()
    try:
        if not (file.is_file() and file.read_bytes() == text.encode()):
            with file.open("w" if force else "x", encoding="utf-8") as target:
                target.write(text)
    except FileExistsError:
        command = f"vswitchctl schema --output {shell_word(file)}"
        return (
            f"the existing file {file} was kept, but its content differs from the schema of this vswitchctl "
            f"version. To update the file, run: {command}"
        )
    except OSError as error:
        return (
            f"cannot write the schema file {file}: {error.strerror}. Editors cannot offer completion for "
            "the topology file."
        )
    return ""
