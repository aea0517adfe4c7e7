"""The implementation of scripts/try-package: install a package on a bare Debian, boot it and use it."""

import shutil
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.support.installed.checkout import RELEASES
from tests.support.installed.diagnostics import describe_host
from tests.support.installed.disk import Disk
from tests.support.installed.host import Host
from tests.support.installed.packages import prepare_package
from tests.support.installed.release_upgrade import try_release_upgrade
from tests.support.installed.roots import APT_INSTALL, MAKE_BOOTABLE, prepare_bare_root

CHECKS = Path(__file__).with_name("package_checks.sh")
CHECKS_TIMEOUT = 1800

# The root is bare, so apt installs only the dependencies that the package declares.
INSTALL = f"""
apt-get -q update
{APT_INSTALL} /vswitchctl.deb
for tool in gcc pip pip3 make; do if command -v "$tool"; then exit 1; fi; done
# Open vSwitch of Debian 12 depends on Python.
if ! grep -q ^12 /etc/debian_version && command -v python3; then exit 1; fi
{APT_INSTALL} man-db
{MAKE_BOOTABLE}
"""


def try_package(package: Path, release: int) -> None:
    bare_root = prepare_bare_root(release)
    with tempfile.TemporaryDirectory() as directory:
        print(f"==> installing the package on a bare Debian {release}", flush=True)
        disk = Disk.overlay(bare_root, Path(directory, "disk"))
        disk.install(INSTALL, shutil.copyfile(package, Path(directory, "vswitchctl.deb")))
        host = Host("bare", disk)
        try:
            print("==> booting the host", flush=True)
            host.boot()
            print("==> using the package", flush=True)
            result = host.call(CHECKS.read_text(), CHECKS_TIMEOUT)
            print(result.stdout + result.stderr, end="")
            if result.returncode:
                for title, text in describe_host(host):
                    print(f"--- {title}\n{text}")
                raise RuntimeError(f"the package does not work on Debian {release}; see above")
        finally:
            host.power_off()
    print(f"==> the package works on Debian {release}", flush=True)


def main(arguments: list[str]) -> None:
    files = [Path(argument) for argument in arguments if argument != "--release-upgrade"]
    if len(files) > 1:
        raise RuntimeError("name at most one package")
    package = files[0] if files else prepare_package()
    if "--release-upgrade" in arguments:
        try_release_upgrade(package)
    else:
        for release in RELEASES:
            try_package(package, release)


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # Power the host off, as after Ctrl-C.
    try:
        main(sys.argv[1:])
    except (RuntimeError, OSError, subprocess.CalledProcessError) as error:
        sys.exit(f"try-package: {error}")
