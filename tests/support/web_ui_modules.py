"""Run modules of the web UI in Node.js, without a browser."""

import json
import os
import subprocess
from pathlib import Path
from typing import Any

from tests.support.paths import ROOT

PACKAGES = ROOT / "build/page/node_modules"


def run_program(program: str, cases: Any, directory: Path) -> Any:
    """Bundle and run a program that reads JSON from its standard input, and prints JSON."""
    file = directory / "program.cjs"
    bundle = [PACKAGES / ".bin/esbuild", "--bundle", "--platform=node", f"--outfile={file}"]
    env = os.environ | {"NODE_PATH": str(PACKAGES)}
    subprocess.run(bundle, input=program, text=True, cwd=ROOT, env=env, check=True, capture_output=True)
    return json.loads(subprocess.check_output(["node", file], input=json.dumps(cases).encode()))
