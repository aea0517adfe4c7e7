"""A namespace away from home: the plan of the file that is applied stays empty."""

from pathlib import Path

from tests.support.lab.labs import Lab
from tests.support.waiting import until

RED = "red-2: {kind: namespace, tenant: red, "


def test_the_plan_of_what_is_applied_is_empty_wherever_its_namespaces_are(
    healed: Lab, tmp_path: Path
) -> None:
    file = tmp_path / "movable.yaml"
    text = healed.file.read_text()
    assert RED in text
    file.write_text(text.replace(RED, f"{RED}movable: true, "))
    healed.run("hv1", "vswitchctl", "apply", str(file), "--yes")
    try:
        healed.run("hv2", "vswitchctl", "migrate", "red-2", "--to", "hv1")
        until(lambda: healed.in_sync("hv1") and healed.in_sync("hv2"), "both are in sync")
        healed.run("hv3", "vswitchctl", "plan", str(file))  # exit code 0 is no changes
        healed.run("hv1", "vswitchctl", "migrate", "red-2", "--to", "hv2")
    finally:
        healed.run("hv1", "vswitchctl", "apply", str(healed.file), "--yes")


def test_a_namespace_that_becomes_movable_again_stays_where_it_is(healed: Lab, tmp_path: Path) -> None:
    file = tmp_path / "movable.yaml"
    file.write_text(healed.file.read_text().replace(RED, f"{RED}movable: true, "))
    healed.run("hv1", "vswitchctl", "apply", str(file), "--yes")
    try:
        healed.run("hv2", "vswitchctl", "migrate", "red-2", "--to", "hv1")
        for version in (healed.file, file):
            healed.run("hv1", "vswitchctl", "apply", str(version), "--yes")
            assert "red-2" in healed.run("hv2", "ip", "netns")
    finally:
        healed.run("hv1", "vswitchctl", "apply", str(healed.file), "--yes")


def test_a_namespace_has_moved_when_the_command_returns(healed: Lab, tmp_path: Path) -> None:
    file = tmp_path / "movable.yaml"
    file.write_text(healed.file.read_text().replace(RED, f"{RED}movable: true, "))
    healed.run("hv1", "vswitchctl", "apply", str(file), "--yes")
    try:
        # A new userspace tunnel drops packets until it has resolved its next hop.
        healed.run("hv1", "ip", "netns", "exec", "red-1", "ping", "-c1", "-w10", "10.30.1.12")
        for source, target in [("hv2", "hv1"), ("hv1", "hv2")] * 3:
            said = healed.run(source, "vswitchctl", "migrate", "red-2", "--to", target)
            healed.run("hv1", "ip", "netns", "exec", "red-1", "ping", "-c1", "-W1", "10.30.1.12")
            assert "red-2" not in healed.run(source, "ip", "netns")
            assert said.splitlines()[-1] == f"red-2 is now on host {target}"
    finally:
        healed.run("hv1", "vswitchctl", "apply", str(healed.file), "--yes")


def test_a_migration_names_the_processes_that_stay_behind(healed: Lab, tmp_path: Path) -> None:
    file = tmp_path / "movable.yaml"
    file.write_text(healed.file.read_text().replace(RED, f"{RED}movable: true, "))
    healed.run("hv1", "vswitchctl", "apply", str(file), "--yes")
    try:
        with healed.process("hv2", "ip", "netns", "exec", "red-2", "cat") as process:
            until(lambda: healed.run("hv2", "ip", "netns", "pids", "red-2"), "the process runs")
            said = healed.output("hv2", "vswitchctl", "migrate", "red-2", "--to", "hv1")
            process.communicate("")
        assert "stay behind and lose their network: cat (PID" in said
    finally:
        healed.run("hv1", "vswitchctl", "apply", str(healed.file), "--yes")
