"""Start a sandbox for one Python client, whose own process stays outside."""

import secrets
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager

from vswitchctl.errors import UserError
from vswitchctl.sandbox.session import Session, enter_command
from vswitchctl.sandbox.wait import WAIT_COMMAND


@contextmanager
def private_sandbox() -> Iterator[Session]:
    """Yield the session of a new sandbox whose daemon is ready."""
    with Session(f"client-{secrets.token_hex(8)}") as session:
        command = [*enter_command(session.name), *WAIT_COMMAND]
        result = subprocess.run(
            command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False
        )
        if result.returncode:
            raise UserError(result.stderr.strip())
        yield session
