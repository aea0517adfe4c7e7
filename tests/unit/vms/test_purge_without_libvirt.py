"""A purge also works after libvirt has been uninstalled."""

import subprocess
import sys

PROGRAM = """
import sys
sys.modules["libvirt"] = None
from vswitchctl.feature import load_hooks
from vswitchctl.reconcile.purge import PurgeHooks
print(*load_hooks(PurgeHooks))
"""


def test_no_feature_needs_the_library_of_libvirt_to_delete_its_files() -> None:
    done = subprocess.run([sys.executable, "-c", PROGRAM], capture_output=True, text=True, check=False)
    assert "adoption" in done.stdout, done.stderr
