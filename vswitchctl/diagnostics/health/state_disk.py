"""Check that this host can write to its state directory.

The check of the state directory writes nothing to a sound disk, so that an idle host stays idle. It reads the
free space and opens a file for writing, which a file system refuses once it has given up. Only a nearly full
disk is tested with a real write.
"""

import os
from collections.abc import Iterator

from vswitchctl.model.faults import Fault
from vswitchctl.model.views.health import Health
from vswitchctl.runtime.disk_faults import find_fault
from vswitchctl.settings import EVENT_FILES, Settings


def find_disk_faults(settings: Settings) -> Iterator[Fault]:
    files = [settings.state_dir / name for name in (*EVENT_FILES, "intent.db")]
    fault = find_fault(settings.state_dir, next(filter(os.path.isfile, files), None))
    if fault is not None:
        yield Fault(
            area="files",
            check="disk",
            severity=Health.DOWN,
            reason=f"this host can store nothing, because {fault.reason}",
            remedy=fault.remedy,
        )
