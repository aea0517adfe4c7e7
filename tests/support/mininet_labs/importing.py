"""Calls `import mininet` in the current directory."""

import os
import subprocess
from pathlib import Path
from textwrap import dedent
from typing import Any, NamedTuple

import yaml

from tests.support.daemon import forked
from vswitchctl.topology import load

IMPORTS = """\
import os, shutil, socket, subprocess, sys, time
from mininet.cli import CLI
from mininet.link import TCLink
from mininet.net import Mininet
from mininet.node import CPULimitedHost, RemoteController
from mininet.nodelib import NAT
from mininet.topo import SingleSwitchTopo, Topo
from mininet.util import quietRun
"""
FIRST_LINE = len(IMPORTS.splitlines()) + 1


class Result(NamedTuple):
    nodes: dict[str, Any]
    links: list[dict[str, Any]]
    notes: str

    def interface(self, name: str) -> dict[str, Any]:
        return self.nodes[name.partition("-")[0]]["interfaces"][name]


def script(body: str) -> str:
    Path("lab.py").write_text(IMPORTS + dedent(body).lstrip("\n"))
    return "lab.py"


def call(*arguments: str) -> subprocess.CompletedProcess[str]:
    return forked.run(["import", "mininet", *arguments], dict(os.environ), Path.cwd(), timeout=120)


def imported(*arguments: str) -> Result:
    done = call(*arguments)
    assert done.returncode == 0, done.stderr
    Path("lab.yaml").write_text(done.stdout)
    load(Path("lab.yaml")).require()
    data = yaml.safe_load(done.stdout)
    return Result(data["nodes"], data["links"], done.stderr)


def refusal(*arguments: str) -> str:
    done = call(*arguments)
    assert (done.returncode, done.stdout) == (1, ""), done.stderr
    assert "Traceback" not in done.stderr
    return done.stderr
