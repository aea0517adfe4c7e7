"""Restore a backup in place of a database that is too damaged to start."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from vswitchctl.drivers.processes.damaged_intent import DamagedDatabase, is_member_log
from vswitchctl.drivers.processes.database_damage import find_damage
from vswitchctl.drivers.processes.directory_lock import lock_directory
from vswitchctl.drivers.processes.intent_server import IntentServer
from vswitchctl.pki.private_file import write_private
from vswitchctl.settings import Settings


@contextmanager
def stand_in(settings: Settings) -> Iterator[IntentServer | None]:
    """Serve the intact part of a single host's damaged database, or yield None if it has no damage.

    The daemon does not know this server, so it never follows the incomplete rows. If the caller succeeds, the
    server's file replaces the damaged one. Raises DamagedDatabase on a member.
    """
    server = IntentServer(settings)
    intact = _read_intact_part(server)
    if intact is None:
        yield None
        return
    settings.make_directories()
    with ExitStack() as stack:
        run_dir = Path(stack.enter_context(TemporaryDirectory(prefix="", dir=settings.run_dir)))
        state_dir = Path(stack.enter_context(TemporaryDirectory(dir=settings.state_dir)))
        substitute = IntentServer(settings.model_copy(update={"run_dir": run_dir, "state_dir": state_dir}))
        if intact:
            write_private(substitute.file, intact)
        stack.callback(substitute.down)
        substitute.up()
        yield substitute
        substitute.down()
        with lock_directory(settings.run_dir):
            server.down()
            server.replace_file(substitute.file)


def _read_intact_part(server: IntentServer) -> bytes | None:
    try:
        server.check_intact()
    except DamagedDatabase:
        damage = find_damage(server.file, server.mark)
        if damage is None or is_member_log(damage, server.mark):
            raise
        return damage.records.data[: damage.records.intact_size]
    return None
