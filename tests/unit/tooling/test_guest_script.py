"""scripts/guest on the layouts that releases have: made of small packages, which stand in for apt's."""

import gzip
import json
import lzma
import os
import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.support.paths import ROOT

KERNEL = "6.1.0-1-cloud-amd64"
LIBRARIES = ("ld-linux-x86-64.so.2", "libc.so.6", "libresolv.so.2", "libbsd.so.0", "libmd.so.0")
MODULES = ("virtio_pci", "virtio_net", "pktgen")
APT_CACHE = """#!/bin/sh
case $2 in
    "$META") printf '%s\\n  Depends: %s\\n' "$2" "$IMAGE" ;;
    "$IMAGE") printf '%s\\n  Depends: %s\\n' "$2" "$EXTRA" ;;
esac
"""
APT_GET = """#!/bin/sh
case "$*" in *download*) cp "$PACKAGES"/*.deb . ;; esac
"""
Make = Callable[..., subprocess.CompletedProcess[str]]


def packed(name: str) -> bytes:
    """What a module of this name holds here, packed as its name says."""
    content = name.partition(".")[0].encode()
    if name.endswith(".xz"):
        return lzma.compress(content, check=lzma.CHECK_CRC32)  # the kernel's; busybox knows no other
    if name.endswith(".gz"):
        return gzip.compress(content)
    return content


@pytest.fixture
def make(tmp_path: Path) -> Make:
    """`make(programs, modules, builtin, **environment)`: runs the script on a release with such packages."""

    def run(
        programs: str, modules: tuple[str, ...], builtin: tuple[str, ...] = (), **environment: str
    ) -> subprocess.CompletedProcess[str]:
        package, packages, tools = (tmp_path / name for name in ("package", "packages", "tools"))
        (package / "DEBIAN").mkdir(parents=True)
        (package / "DEBIAN/control").write_text(
            "Package: all\nVersion: 1\nArchitecture: all\nMaintainer: -\nDescription: -\n"
        )
        drivers = package / "lib/modules" / KERNEL
        for directory in (package / programs, package / "usr/lib", package / "boot", drivers / "kernel"):
            directory.mkdir(parents=True, exist_ok=True)
        busybox = shutil.which("busybox")
        assert busybox, "scripts/setup --test installs busybox-static"
        shutil.copy(busybox, package / programs / "busybox")
        (package / programs / "nc.openbsd").write_text("netcat")
        for library in LIBRARIES:
            (package / "usr/lib" / library).write_text(library)
        (package / "boot" / f"vmlinuz-{KERNEL}").write_text("kernel")
        for module in modules:
            (drivers / "kernel" / module).write_bytes(packed(module))
        (drivers / "modules.builtin").write_text("".join(f"kernel/drivers/{name}.ko\n" for name in builtin))
        packages.mkdir()
        subprocess.run(["dpkg-deb", "-Znone", "--build", package, packages], check=True, capture_output=True)
        tools.mkdir()
        for name, text in (("apt-cache", APT_CACHE), ("apt-get", APT_GET)):
            (tools / name).write_text(text)
            (tools / name).chmod(0o755)
        known = {
            "PATH": f"{tools}:{os.environ['PATH']}",
            "PACKAGES": str(packages),
            "EXTRA": "",
            "META": "",
            "IMAGE": f"linux-image-{KERNEL}",
            "VSWITCHCTL_CACHE": str(tmp_path / "cache"),
            **environment,
        }
        return subprocess.run(
            [ROOT / "scripts/guest"], env={**os.environ, **known}, capture_output=True, text=True, check=False
        )

    return run


def contents(made: subprocess.CompletedProcess[str], directory: Path) -> dict[str, str]:
    """The modules in the guest, by name."""
    assert made.returncode == 0, made.stderr
    files = json.loads(made.stdout.splitlines()[-1])
    assert Path(files["kernel"]).read_text() == "kernel"
    directory.mkdir()
    image = gzip.decompress(Path(files["initramfs"]).read_bytes())
    subprocess.run(["busybox", "cpio", "-i"], input=image, cwd=directory, check=True, capture_output=True)
    assert (directory / "bin/netcat").read_text() == "netcat"
    return {path.name.partition("-")[2]: path.read_text() for path in (directory / "modules").iterdir()}


@pytest.mark.parametrize(
    ("programs", "suffix", "meta"),
    [
        ("bin", "ko", "linux-image-cloud-amd64"),
        ("usr/bin", "ko.xz", "linux-image-cloud-amd64"),
        ("usr/bin", "ko.gz", "linux-image-virtual"),
    ],
)
def test_programs_and_modules_are_found_by_name(
    make: Make, tmp_path: Path, programs: str, suffix: str, meta: str
) -> None:
    made = make(programs, tuple(f"{module}.{suffix}" for module in MODULES), META=meta)
    assert contents(made, tmp_path / "root") == {f"{module}.ko": module for module in MODULES}


def test_drivers_that_are_built_into_the_kernel_are_not_missed(make: Make, tmp_path: Path) -> None:
    made = make("usr/bin", ("pktgen.ko",), ("virtio_pci", "virtio_net"), META="linux-image-virtual")
    assert contents(made, tmp_path / "root") == {"pktgen.ko": "pktgen"}


def test_a_kernel_without_the_network_driver_is_refused(make: Make, tmp_path: Path) -> None:
    made = make("usr/bin", ("virtio_pci.ko", "pktgen.ko"), META="linux-image-cloud-amd64")
    assert made.returncode == 1 and not made.stdout
    assert f"the kernel {KERNEL} has no module virtio_net" in made.stderr
    assert [path.name for path in (tmp_path / "cache").iterdir()] == ["guest.lock"]


def test_a_kernel_may_be_given_by_its_package_or_its_file(make: Make, tmp_path: Path) -> None:
    modules = tuple(f"{module}.ko" for module in MODULES)
    made = make("bin", modules, VSWITCHCTL_GUEST_KERNEL="linux-image-mine", META="linux-image-mine")
    assert len(contents(made, tmp_path / "package-root")) == len(modules)
    for name in ("packages", "tools"):
        shutil.rmtree(tmp_path / name)
    installed = (tmp_path / "package").rename(tmp_path / "installed")
    file = installed / "boot" / f"vmlinuz-{KERNEL}"
    made = make("bin", (), VSWITCHCTL_GUEST_KERNEL=str(file))
    assert len(contents(made, tmp_path / "file-root")) == len(modules)


def test_a_kernel_that_is_not_there_is_named(make: Make, tmp_path: Path) -> None:
    made = make("bin", (), VSWITCHCTL_GUEST_KERNEL=str(tmp_path / "vmlinuz-none"))
    assert made.returncode == 1
    assert made.stderr == f"guest: VSWITCHCTL_GUEST_KERNEL: cannot read {tmp_path / 'vmlinuz-none'}\n"
