"""Check before a package downgrade that the older release supports the stored topologies.

See docs/design/package.md.

Usage: python -m vswitchctl.cli.downgrade_check VERSION
"""

import os
import sys
from contextlib import closing
from typing import Final

from pydantic import ValidationError

from vswitchctl import config_file
from vswitchctl.cli.common.output import error_line, warning_line
from vswitchctl.errors import VswitchctlError
from vswitchctl.intent.database import IntentDatabase
from vswitchctl.model.document.releases import parse_version
from vswitchctl.model.document.used_keys import required_releases
from vswitchctl.settings import Settings
from vswitchctl.topology.upgrade_keys import as_written

EXIT_REFUSED: Final = 3
"""The exit code that tells the Debian package's `prerm` script to block a downgrade.

Any other exit code allows the downgrade, so a crash of this check cannot block it.
"""


def main(version: str) -> int:
    """Check that an older release supports all stored topologies, and return the exit code.

    `version` is the release to downgrade to. Unsupported topology settings are printed as errors.
    """
    try:
        config_file.load(os.environ)
        settings = Settings()
        database = IntentDatabase(settings.database_remote(), host=settings.host, pki_dir=settings.pki_dir)
        with closing(database):
            topologies = database.read()
    except (VswitchctlError, ValidationError, OSError) as error:
        warning_line(f"cannot check whether vswitchctl {version} supports the stored topologies: {error}")
        return 0
    exit_code = 0
    for name, stored in topologies.items():
        for release, keys in required_releases(as_written(stored).declared).items():
            if parse_version(release) > parse_version(version):
                error_line(
                    f"topology '{name}' needs vswitchctl {release} or later because of these keys: "
                    f"{', '.join(sorted(keys))}; remove the keys before you downgrade to {version}"
                )
                exit_code = EXIT_REFUSED
    return exit_code


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))
