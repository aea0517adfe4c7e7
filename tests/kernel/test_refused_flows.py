"""What the kernel's datapath cannot do is refused before anything is made, and the remedy is one."""

import os
from pathlib import Path

from tests.support.daemon.external_app import SET_ND, install
from tests.support.daemon.stack import Stack

ODD = "name: odd\nnodes:\n  odd-one: {kind: bridge}\n"


def test_a_field_that_the_kernel_cannot_set(stack: Stack, tmp_path: Path) -> None:
    odd, env = tmp_path / "odd.yaml", dict(stack.env)
    odd.write_text(ODD)
    packages = install(tmp_path / "packages", SET_ND)
    stack.cli("down")
    try:
        stack.env["PYTHONPATH"] = os.pathsep.join(filter(None, [packages, env.get("PYTHONPATH")]))
        stack.cli("up")
        done = stack.call("apply", str(odd), "--yes")
        said = " ".join((done.stdout + done.stderr).split())
        assert done.returncode == 1 and f"nodes/odd-one ({odd}:3)" in said
        action = "set_field:0x60000000->nd_reserved"
        assert f"the kernel datapath of bridge 'odd-one' does not support the action '{action}'" in said
        assert "OFPBAC_BAD_SET_ARGUMENT" in said and "write 'datapath: netdev' for bridge 'odd-one'" in said
        assert stack.vsctl("list-br") == "" and stack.json("show", "topologies") == []

        odd.write_text(ODD.replace("bridge}", "bridge, datapath: netdev}"))
        stack.apply(odd)
        stack.cli("destroy", "odd", "--yes")
    finally:
        stack.cli("down")
        stack.env = env
        stack.cli("up")
