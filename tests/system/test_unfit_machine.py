"""On a machine that cannot run vswitchctl, the commands and scripts say why before they change anything."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.documents import commands
from tests.support.paths import ROOT

pytestmark = pytest.mark.ci

README_COMMANDS = ("scripts/quickstart", "scripts/test")
NOBODY = 65534


def without(capability):
    return ["setpriv", f"--bounding-set=-{capability.removeprefix('CAP_').lower()}", "--inh-caps=-all"]


def with_file(replacement, path):
    return ["unshare", "--mount", "sh", "-c", f'mount --bind {replacement} {path} && exec "$@"', "sh"]


def error_of(*command, **options):
    done = subprocess.run(command, capture_output=True, text=True, check=False, **options)
    assert done.returncode == 1, done.stdout + done.stderr
    return done.stderr


def write_program(path, line):
    path.write_text(f"#!/bin/sh\n{line}\n")
    path.chmod(0o755)


def copy_scripts(directory):
    shutil.copytree(ROOT / "scripts", directory / "scripts")
    for name in (".python-version", ".node-version"):
        shutil.copy(ROOT / name, directory)


@pytest.fixture
def script_error(tmp_path):
    """Return a function that runs a copy of a script where no package is installed, and apt always fails."""
    copy_scripts(tmp_path)
    for program in ("apt-get", "dpkg-query"):
        write_program(tmp_path / program, "exit 1")
    environment = {"PATH": f"{tmp_path}:{os.environ['PATH']}"}
    return lambda *command: error_of(*command, cwd=tmp_path, env=environment)


@pytest.mark.parametrize("script", README_COMMANDS)
@pytest.mark.parametrize("capability", ["CAP_SYS_ADMIN", "CAP_NET_ADMIN"])
def test_a_script_names_the_missing_capability_and_the_tests_that_can_run(script_error, script, capability):
    error = script_error(*without(capability), script)
    assert capability in error
    assert "scripts/test --quick" in error


@pytest.mark.parametrize("script", README_COMMANDS)
@pytest.mark.parametrize(
    ("system", "version", "message"),
    [
        ("debian", "11", "is too old"),
        ("ubuntu", "22.04", "is too old"),
        ("ubuntu", "24.04", "apt-get update failed"),
        ("ubuntu", "26.04", "apt-get update failed"),
        ("debian", "", "apt-get update failed"),
    ],
)
def test_only_a_recent_system_gets_as_far_as_apt(script_error, tmp_path, script, system, version, message):
    (tmp_path / "release").write_text(f"ID={system}\nVERSION_ID={version}\n")
    assert message in script_error(*with_file("release", "/etc/os-release"), script)


@pytest.mark.parametrize("script", README_COMMANDS)
def test_without_python_a_script_stops_before_apt_and_says_how_to_get_it(script_error, tmp_path, script):
    write_program(tmp_path / "python3.15", "exit 127")  # A shim of pyenv does that.
    error = script_error(script)
    assert "needs Python 3.15" in error and "pyenv install 3.15" in error
    assert "apt" not in error


def test_an_environment_of_an_older_python_is_not_chosen(tmp_path):
    copy_scripts(tmp_path)
    run("/usr/bin/python3", "-m", "venv", "--without-pip", str(tmp_path / ".venv"))
    command = ["bash", "-ec", ". scripts/lib/checks.sh; choose_python"]
    chosen = subprocess.check_output(command, cwd=tmp_path, env={"PATH": os.environ["PATH"]}, text=True)
    assert chosen.strip() == str(Path(sys.executable).resolve())


def test_the_languages_are_found_in_the_path_that_sudo_has_replaced(short_tmp):
    copy_scripts(short_tmp)
    short_tmp.chmod(0o755)
    for user, answer in (("root", "exit 127"), ("caller", "echo /home/$(id -u)")):
        (short_tmp / user).mkdir(mode=0o755)
        for program in ("python3.15", "node"):
            write_program(short_tmp / user / program, answer)
    script = '. scripts/lib/checks.sh; choose_python; use_node; echo "${PATH%%:*}"'
    command = [
        "sudo",
        "env",
        f"SUDO_UID={NOBODY}",
        f"PATH={short_tmp}/root:{os.defpath}",
        "bash",
        "-ec",
        script,
    ]
    environment = {"PATH": f"{short_tmp}/caller:{os.defpath}"}
    found = subprocess.check_output(command, cwd=short_tmp, env=environment, text=True)
    assert found.split() == [f"/home/{NOBODY}"] * 2


def test_the_help_of_the_readme_commands_needs_no_privileges():
    for script in README_COMMANDS:
        assert f"{script} --" in run(*without("CAP_SYS_ADMIN"), str(ROOT / script), "--help")


@pytest.fixture
def user_error(short_tmp):
    """Return a function that runs a script without root, in that user's copy, with no package installed."""
    copy_scripts(short_tmp)
    for program in ("python3.15", "node"):  # The real ones may be in the home of another user.
        write_program(short_tmp / program, f"echo {short_tmp}")
    write_program(short_tmp / "dpkg-query", "exit 1")
    run("chown", "-R", str(NOBODY), str(short_tmp))
    environment = {"PATH": f"{short_tmp}:{os.defpath}"}
    return lambda *command: error_of(*command, cwd=short_tmp, env=environment, user=NOBODY)


def test_the_guide_for_contributors_installs_what_the_quick_tier_demands(user_error):
    _, demanded = user_error("scripts/test", "--quick").split("sudo apt install")
    installed = {"libvirt0"}  # libvirt-dev depends on it.
    for line in commands("CONTRIBUTING.md"):
        installed.update(line.text.split())
    assert set(demanded.split()) <= installed


@pytest.mark.parametrize(
    ("command", "folder"), [("scripts/test --quick", ".venv"), ("scripts/lint", ".ruff_cache")]
)
def test_a_script_names_a_folder_that_a_run_with_sudo_has_left(user_error, short_tmp, command, folder):
    (short_tmp / folder).mkdir(mode=0o755)
    error = user_error(*command.split())
    assert folder in error
    assert f"sudo chown -R {NOBODY} '{short_tmp}'" in error


@pytest.mark.parametrize("capability", ["CAP_SYS_ADMIN", "CAP_NET_ADMIN"])
def test_up_names_the_missing_capability_and_starts_nothing(short_tmp, capability):
    assert capability in error_of(*without(capability), "vswitchctl", "up", env=Stack(short_tmp).env)
    assert list(short_tmp.iterdir()) == []


def test_a_purge_that_fails_stops_the_servers_and_keeps_the_database(fresh_stack):
    confined = [*without("CAP_SYS_ADMIN"), "vswitchctl"]
    servers = f"--pidfile={fresh_stack.run_dir}/"
    assert "CAP_SYS_ADMIN" in error_of(*confined, "restart", env=fresh_stack.env)
    assert fresh_stack.json("show", "topologies") == []
    assert servers in run("ps", "-eww", "-o", "args")

    assert "CAP_SYS_ADMIN" in error_of(*confined, "down", "--purge", env=fresh_stack.env)
    assert servers not in run("ps", "-eww", "-o", "args")
    assert (fresh_stack.state_dir / "intent.db").exists()
    fresh_stack.cli("up")
