"""NAT keeps working on a kernel that cannot load the FTP or TFTP helper."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from tests.support.samples.nat_pool import POOL
from tests.support.samples.pipeline_document import lines_of
from tests.support.simulation.compiled import allocated, compiled_with_ports
from vswitchctl.drivers.conntrack.helper_modules import missing_helper_modules
from vswitchctl.model.state.resources import Facts
from vswitchctl.topology.load import load_text


@pytest.mark.parametrize(("kernel", "helpers"), [(True, {"tftp"}), (False, {"ftp", "tftp"})])
def test_no_flow_names_a_helper_that_the_datapath_lacks(kernel: bool, helpers: set[str]) -> None:
    facts = Facts(system_datapath=kernel, missing_modules=frozenset({"nf_nat_ftp"}))
    desired = compiled_with_ports(allocated(load_text(POOL).require()), facts)
    flows = "\n".join(line for _, line in lines_of(desired.flows["br"].items()))
    assert set(re.findall(r"alg=(\w+)", flows)) == helpers
    assert ("tcp_dst=21" in flows) == ("ftp" in helpers)


@pytest.mark.parametrize(
    ("script", "locked", "is_missing"),
    [
        ("echo insmod $3.ko", 0, False),
        ("echo insmod $3.ko", 1, True),
        ("echo builtin $3", 1, False),
        ("echo insmod nf_nat.ko; echo install /bin/false", 0, True),
        ("exit 0", 0, True),
        ("exit 1", 0, True),
    ],
    ids=["installed", "loading disabled", "built in", "replaced", "blacklisted", "not installed"],
)
def test_the_module_loader_decides(tmp_path: Path, script: str, locked: int, is_missing: bool) -> None:
    sysctls, loader = tmp_path / "proc/sys/kernel", tmp_path / "modprobe"
    sysctls.mkdir(parents=True)
    (tmp_path / "sys/module/nf_nat_tftp").mkdir(parents=True)
    (sysctls / "modules_disabled").write_text(f"{locked}\n")
    (sysctls / "modprobe").write_text(f"{loader}\n")
    loader.write_text(f"#!/bin/sh\n{script}\n")
    loader.chmod(0o700)
    missing = missing_helper_modules(tmp_path)
    assert ("nf_nat_ftp" in missing, "nf_nat_tftp" in missing) == (is_missing, False)
