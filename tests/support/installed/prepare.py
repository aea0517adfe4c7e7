"""Build and download what the acceptance tests need, because the tests themselves have no network."""

import argparse
import subprocess
import sys

from tests.support.installed.checkout import CHECKOUT, RELEASES, native_release
from tests.support.installed.neighbours import prepare_dhcpcd, prepare_neighbours
from tests.support.installed.network_manager import NETWORK_MANAGER_HOST
from tests.support.installed.packages import prepare_package
from tests.support.installed.previous_release import prepare_previous_package
from tests.support.installed.roots import HYPERVISOR, NETPLAN_HOST, PLAIN_HOST, prepare_root


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/prepare-installed", description=__doc__)
    parser.add_argument("--upgrade", action="store_true", help="also build the previous release's package")
    parser.add_argument("--site", action="store_true", help="prepare all tests, for Debian 12 and 13")
    parser.add_argument("--neighbours", action="store_true", help="get only network managers and AppArmor")
    parser.add_argument("--dhcpcd", action="store_true", help="get only dhcpcd and NetworkManager")
    arguments = parser.parse_args()
    if arguments.dhcpcd:
        prepare_dhcpcd()
        return
    if arguments.neighbours:
        prepare_neighbours()
        return
    package = prepare_package()
    prepare_root(native_release(), PLAIN_HOST, package)
    if arguments.site or arguments.upgrade:
        prepare_previous_package()
    if arguments.site:
        subprocess.run([CHECKOUT / "scripts/guest"], stdout=subprocess.DEVNULL, check=True)
        for role in (NETWORK_MANAGER_HOST, NETPLAN_HOST):
            prepare_root(native_release(), role, package)
        for release in RELEASES:
            prepare_root(release, HYPERVISOR, package)


if __name__ == "__main__":
    try:
        main()
    except (RuntimeError, subprocess.CalledProcessError) as error:
        sys.exit(f"prepare-installed: {error}")
