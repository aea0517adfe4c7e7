"""Runs a Mininet script in a child process, whose standard library the recorder can then alter freely."""

import json
import subprocess
import sys
import tempfile
from dataclasses import asdict

from pydantic import TypeAdapter

from vswitchctl.errors import UserError
from vswitchctl.topology.formats.mininet_import.recording import Recording, Request


def record(request: Request) -> Recording:
    """Return the network that a script builds. Raise UserError if it builds none."""
    with tempfile.TemporaryFile() as result, tempfile.TemporaryDirectory() as scratch:
        descriptor = result.fileno()
        module = f"{__package__}.script"
        command = [
            sys.executable,
            "-u",
            "-B",
            "-P",
            "-m",
            module,
            json.dumps(asdict(request)),
            str(descriptor),
            scratch,
        ]
        # The script prints to standard error, because standard output is for the topology.
        child = subprocess.run(command, stdout=2, pass_fds=[descriptor], check=False)
        result.seek(0)
        text = result.read()
    if not text:
        raise UserError(
            f"the script ended its process with the exit code {child.returncode}",
            "let it run until it opens the CLI or stops its network",
        )
    recording = TypeAdapter(Recording).validate_json(text)
    if recording.error:
        raise UserError(*recording.error)
    return recording
