"""Fill a database with the release in PYTHONPATH, which can be an earlier one. Run this file by its path.

The arguments are the run directory, the state directory, and a folder with the file `site.yaml`. The folder
gets the host's `saved` rows and a `backup.db`, after which the token 'leaver' is revoked.
"""

import sys
from contextlib import closing
from functools import partial
from pathlib import Path

from vswitchctl import __version__
from vswitchctl.changes.prepare import prepare
from vswitchctl.changes.requests import DocumentRequest
from vswitchctl.cluster.backups.backup import DatabaseMaintenance
from vswitchctl.drivers.processes.embedded import Embedded
from vswitchctl.intent.copies.saved_rows import RowFile
from vswitchctl.intent.database import IntentDatabase
from vswitchctl.intent.topologies.write_command import TopologyWrite
from vswitchctl.model.document.topology import count_of
from vswitchctl.model.views.tokens import Role, StoredToken
from vswitchctl.model.views.topology import TopologyDocument
from vswitchctl.settings import Settings
from vswitchctl.topology.load import load


def fill(settings: Settings, folder: Path) -> None:
    topology = load(folder / "site.yaml").require()
    request = DocumentRequest(TopologyDocument(topology=topology))
    remote = settings.private_intent_remote
    with closing(IntentDatabase(remote, host=settings.host, timeout=60)) as database:
        database.commit(TopologyWrite(topology.name, partial(prepare, request), count_of(topology)))
        for name in ("leaver", "monitoring"):
            database.add_token(StoredToken(f"id-{name}", name, Role.ADMIN, digest=name, created=1))
        database.save(RowFile(folder / "saved"))
        DatabaseMaintenance(settings).backup(folder / "backup.db")
        database.remove_token("id-leaver")


def main() -> None:
    run_dir, state_dir, folder = map(Path, sys.argv[1:])
    settings = Settings(run_dir=run_dir, state_dir=state_dir, system_ovs_rundir=folder / "none", host="hv1")
    embedded = Embedded(settings)
    try:
        embedded.up_intent()
        fill(settings, folder)
    finally:
        embedded.down()
    print(__version__)


if __name__ == "__main__":
    main()
