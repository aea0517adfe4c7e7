"""A Podman container in a namespace node, as docs/how-to/run-a-container.md describes it."""

from __future__ import annotations

import re
import shlex
import shutil
import subprocess

from tests.support.commands import run
from tests.support.documents import block
from tests.support.scenarios.rented_server import FAR4, HOST4, PROVIDER, ask, provider, serving
from tests.support.waiting import until

INSIDE = f"""
nslookup -type=a app1.web.internal | grep -A1 ^Name
nc {FAR4} 80; echo
ip address add 10.1.0.99/24 dev eth0 2>&1
echo ready; exec nc -ll -p 80 -e echo container
"""


def without_an_image(command, directory):
    """Adapt the guide's command to a machine without images and cgroups. It runs in a mount namespace."""
    (directory / "root/bin").mkdir(parents=True)
    shutil.copy("/bin/busybox", directory / "root/bin")
    run("chroot", str(directory / "root"), "/bin/busybox", "--install", "-s", "/bin")
    storage = f"--root {directory}/store --runroot /run/store --storage-driver vfs --events-backend none"
    command = command.replace(
        "podman run", f"podman {storage} --cgroup-manager cgroupfs run --cgroups disabled"
    )
    image = f"--ulimit host --rootfs {directory}/root sh -c {shlex.quote(INSIDE)}"
    private = "for path in /sys/fs/cgroup /dev/shm /var/lib; do mount -t tmpfs none $path; done"
    run_directory = (
        "mount --rbind /run/netns /mnt; mount -t tmpfs none /run; mount -m --rbind /mnt /run/netns"
    )
    return [
        "unshare",
        "--mount",
        "sh",
        "-ec",
        f"{private}; {run_directory}; exec {command.replace('IMAGE', image)}",
    ]


def test_a_container_has_the_network_of_its_node(stack, tmp_path):
    file = tmp_path / "containers.yaml"
    file.write_text(block("yaml", "name: containers"))
    unit = dict(
        line.split("=", 1)
        for line in block("ini", "[Unit]\nDescription=The container").splitlines()
        if "=" in line
    )
    assert block("sh", "podman run").split()[3:] == unit["ExecStart"].split()[6:]
    with provider(), serving(PROVIDER):
        stack.apply(file)
        run(*shlex.split(unit["ExecStartPre"]))
        argv = without_an_image(unit["ExecStart"], tmp_path)
        with subprocess.Popen(argv, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as podman:
            try:
                output = ""
                for line in iter(podman.stdout.readline, "ready\n"):
                    assert line, output
                    output += line
                address = re.search(r"Address: (10\.1\.0\.\d+)", output)[1]
                assert address in run("ip", "-n", "app1", "address")
                assert f"{PROVIDER} saw {HOST4}" in output and "Operation not permitted" in output
                until(
                    lambda: ask(PROVIDER, HOST4, 8080) == "container\n", "the forward reaches the container"
                )
                stack.kill_daemon()
                stack.cli("up")
                assert ask(PROVIDER, HOST4, 8080) == "container\n"

                assert "run in the namespace" not in stack.call("plan", str(file)).stderr
                file.write_text(file.read_text().replace("app1", "app2"))
                plan = stack.call("plan", str(file))
                warning = " ".join((plan.stdout + plan.stderr).split())
                assert re.search(
                    r"nodes/app1: these processes run in the namespace .*: nc \(PID \d+\)", warning
                )
            finally:
                for pid in run("ip", "netns", "pids", "app1").split():
                    run("sh", "-c", f"kill -KILL {pid} || true")
        stack.cli("destroy", "containers", "--yes")


def test_a_running_container_joins_as_an_external_namespace(stack, tmp_path):
    file = tmp_path / "containers.yaml"
    file.write_text(block("yaml", "name: containers").replace("namespace,", "namespace, external: true,"))
    pidfile = tmp_path / "pid"
    argv = without_an_image(f"podman run --rm --network none --pidfile {pidfile} IMAGE", tmp_path)
    with provider(), subprocess.Popen(argv, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as podman:
        try:
            assert b"ready\n" in iter(podman.stdout.readline, b"")
            stack.apply(file)
            run("ip", "netns", "attach", "app1", pidfile.read_text())
            until(lambda: ask(PROVIDER, HOST4, 8080) == "container\n", "the forward reaches the container")
        finally:
            run("ip", "netns", "delete", "app1", check=False)
            if pidfile.exists():
                run("kill", "-KILL", pidfile.read_text())
