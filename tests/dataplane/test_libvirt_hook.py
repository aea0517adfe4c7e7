"""The libvirt hook needs no program except tc and bridge, and says when those fail."""

import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.commands import run
from vswitchctl.drivers.libvirt.hooks import FAILURE_FILES, HOOK_SOURCE, read_hook_state

NETWORK = """<hookData>
  <network>
    <uuid>7673776e-6574-4000-8000-000000000001</uuid>
    <bridge name='ours' stp='off' delay='0'/>
  </network>
</hookData>
"""

DOMAIN = """<domain type='qemu' id='1'>
  <devices>
    <interface type='network' trustGuestRxFilters='yes'>
      <target dev='tap-ours'/>
    </interface>
    <disk type='file' device='disk'>
      <target dev='vda' bus='virtio'/>
    </disk>
    <interface type='network'>
      <target dev='tap-theirs'/>
    </interface>
  </devices>
</domain>
"""

WITHOUT_PROGRAMS = """
log=$1 hook=$2
shift 2
mount --bind "$log" /dev/kmsg
for program; do mount --bind /dev/null "$program"; done
exec "$hook" name started begin -
"""
"""Run a hook in a private mount namespace, where the named programs cannot be executed."""


@pytest.fixture(autouse=True)
def devices() -> Iterator[None]:
    for bridge in ("ours", "theirs"):
        run("ip", "link", "add", bridge, "type", "bridge")
        run("ip", "tuntap", "add", f"tap-{bridge}", "mode", "tap")
        run("ip", "link", "set", f"tap-{bridge}", "master", bridge)
    yield
    for device in ("ours", "theirs", "tap-ours", "tap-theirs"):
        run("ip", "link", "delete", device)
    for file in FAILURE_FILES:
        file.unlink(missing_ok=True)


def call_hook(directory: Path, kind: str, xml: str, *denied: str) -> str:
    """Return what the hook has written to the kernel's log."""
    hook = directory / f"{kind}.d/vswitchctl"
    hook.parent.mkdir(exist_ok=True)
    shutil.copyfile(HOOK_SOURCE, hook)
    hook.chmod(0o755)
    log = directory / "kmsg"
    log.write_text("")
    paths = [shutil.which(program) for program in denied]
    command = ["unshare", "--mount", "sh", "-ec", WITHOUT_PROGRAMS, "sh", log, hook, *paths]
    done = subprocess.run(command, input=xml, capture_output=True, text=True, check=True)
    assert bool(done.stderr) == bool(log.read_text()), done.stderr
    return log.read_text()


def has_filter(device: str) -> bool:
    return "handle 0x76" in run("tc", "filter", "show", "dev", device, "ingress")


def test_only_our_devices_get_filters_although_the_usual_programs_are_denied(tmp_path: Path) -> None:
    denied = ("cat", "readlink", "sed", "grep", "printf", "test", "[")
    foreign = NETWORK.replace("7673776e", "12345678").replace("'ours'", "'theirs'")
    for _ in range(2):  # The second time, the filters exist, as if the daemon had been faster.
        for kind, xml in (("network", NETWORK), ("network", foreign), ("qemu", DOMAIN)):
            assert call_hook(tmp_path, kind, xml, *denied) == ""
    assert has_filter("ours") and has_filter("tap-ours")
    assert not has_filter("theirs") and not has_filter("tap-theirs")
    assert "isolated on" in run("bridge", "-details", "link", "show", "dev", "tap-ours")
    assert read_hook_state().failures == ()


@pytest.mark.parametrize(
    ("kind", "xml", "program"),
    [("network", NETWORK, "tc"), ("qemu", DOMAIN, "tc"), ("qemu", DOMAIN, "bridge")],
    ids=["network", "qemu without tc", "qemu without bridge"],
)
def test_a_failure_is_reported_until_the_hook_succeeds(
    tmp_path: Path, kind: str, xml: str, program: str
) -> None:
    if kind == "qemu":
        call_hook(tmp_path, "network", NETWORK)
    assert f"{program}: Permission denied" in call_hook(tmp_path, kind, xml, program)
    (failure,) = read_hook_state().failures
    assert f"{program}: Permission denied" in failure.message
    assert call_hook(tmp_path, kind, xml) == ""
    assert read_hook_state().failures == ()
