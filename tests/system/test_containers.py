"""A Podman container in a namespace node, as docs/how-to/run-a-container.md describes it."""

import re
import shlex
import shutil
import subprocess
from contextlib import contextmanager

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


def make_image(directory):
    """Create a root directory with BusyBox, and return the options that use it in place of an image."""
    (directory / "root/bin").mkdir(parents=True)
    shutil.copy("/bin/busybox", directory / "root/bin")
    run("chroot", str(directory / "root"), "/bin/busybox", "--install", "-s", "/bin")
    return f"--ulimit host --rootfs {directory}/root"


def podman_options(directory):
    storage = f"--root {directory}/store --runroot /run/store --storage-driver vfs"
    return f"{storage} --events-backend none --cgroup-manager cgroupfs"


def without_an_image(command, directory):
    """Adapt the guide's command to a machine without images and cgroups. It runs in a mount namespace."""
    command = command.replace("podman run", f"podman {podman_options(directory)} run --cgroups disabled")
    image = f"{make_image(directory)} sh -c {shlex.quote(INSIDE)}"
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


@contextmanager
def podman_with_hook(directory):
    """Yield a function that runs a shell script with a private Podman, which has the guide's hook."""
    private = "/sys/fs/cgroup /dev/shm /var/lib /run"
    setup = f"""
        mount --rbind /run/netns /mnt
        for path in {private}; do mount -t tmpfs none $path; done
        mount -m --rbind /mnt /run/netns
        cp -a /usr/share/containers {directory}/shared
        mount --bind {directory}/shared /usr/share/containers
        install -D {directory}/hook /usr/share/containers/oci/hooks.d/app1.json
        echo ready; exec cat
    """
    (directory / "hook").write_text(block("json", '{"version": "1.0.0"'))
    # Only /run/netns is shared, so the daemon sees the names that the hook gives.
    run("mount", "--make-shared", "/run/netns")
    argv = ["unshare", "--mount", "--propagation", "unchanged", "sh", "-ec", setup]
    with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as mounts:
        assert mounts.stdout.readline()

        def shell(script):
            function = f'podman() {{ command podman {podman_options(directory)} "$@"; }}'
            return run(
                "nsenter", "--target", str(mounts.pid), "--mount", "sh", "-ec", f"{function}\n{script}"
            )

        try:
            yield shell
        finally:
            shell("podman rm --all --force --time 0")
            run("ip", "netns", "delete", "app1", check=False)


def test_a_container_gets_its_port_back_after_a_crash_and_is_missed_once_it_has_gone(stack, tmp_path):
    file = tmp_path / "containers.yaml"
    file.write_text(block("yaml", "name: containers").replace("namespace,", "namespace, external: true,"))
    server = "nc -ll -p 80 -e sh -c 'nslookup -type=a app1 | grep ^Name'"
    image = f"--cgroups disabled {make_image(tmp_path)} {server}"
    recipe = block("sh", "printf 'nameserver").replace("/etc/app1.dns", f"{tmp_path}/app1.dns")
    trace = ("trace", "app1", FAR4, "--tcp", "80")

    def resolves_its_name():
        return "Name:\tapp1.web.internal" in ask(PROVIDER, HOST4, 8080)

    with provider(), podman_with_hook(tmp_path) as shell:
        stack.apply(file)
        shell(recipe.replace("IMAGE", image))
        until(resolves_its_name, "the forward reaches the container, which resolves a name")
        first = run("ip", "netns", "pids", "app1").split()[0]
        run("kill", "-KILL", first)
        until(lambda: shell("podman inspect --latest --format '{{.RestartCount}}'") == "1\n", "it restarts")
        until(resolves_its_name, "the restarted container has its port")
        until(lambda: "app1" not in stack.call("status").stdout, "status does not report the container")
        assert stack.call(*trace).returncode == 0

        shell("podman stop --latest --time 0")
        gone = "no process runs in the external namespace app1"
        until(lambda: gone in " ".join(stack.call("status").stdout.split()), "status reports the container")
        lost = stack.call(*trace)
        assert lost.returncode == 2 and gone in " ".join(lost.stdout.split())
        stack.cli("destroy", "containers", "--yes")
