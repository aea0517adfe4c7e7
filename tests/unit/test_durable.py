"""Every file that must survive a power cut is changed through `vswitchctl.durable`."""

import ast
from fnmatch import fnmatch
from pathlib import Path

import vswitchctl
from vswitchctl import durable

SOURCE = Path(vswitchctl.__file__).parent

MAY_BE_LOST = {
    "They sync what they have written, and their other files are drafts, sockets or logs": """
        durable.py cli/common/output_file.py cli/init_files.py daemon/installation.py
        cluster/database/members.py cluster/database/raft_addresses.py diagnostics/telemetry/journal_file.py
        drivers/processes/database_*.py drivers/processes/embedded.py drivers/processes/intent_server.py""",
    "SQLite syncs the file": "intent/copies/saved_rows.py",
    "The files are logs, or in a run directory": """
        api/server.py app_runner/listener.py http_server/unix_socket.py daemon/cleanup.py daemon/launch.py
        drivers/boot_records.py drivers/dnsmasq/* features/controllers/* lab/* sandbox/* runtime/sandbox.py
        drivers/processes/*_process.py drivers/processes/ovs_daemon.py drivers/processes/report_filter.py""",
    "The files belong to the kernel": """
        drivers/firewall_copy/network.py drivers/netlink/* drivers/through_host/sysctls.py
        runtime/process_name.py""",
    "The daemon writes the file again at its start": "drivers/libvirt/lease_file.py",
    "The files are temporary, or surplus backups": """
        cluster/backups/backup.py cluster/backups/daily.py topology/formats/mininet_import/*
        drivers/namespace_exec.py web_ui/bundle.py""",
    "They only test whether a write would succeed": "daemon/start_checks.py runtime/disk_faults.py",
    "Its `unlink` removes a callback of a thread": "app_runner/green/threads.py",
    "The output is a stream": "cli/capture.py cli/commands.py cli/main.py",
}

CHANGING_METHODS = {
    "write_text",
    "write_bytes",
    "unlink",
    "rename",
    "touch",
    "symlink_to",
    "hardlink_to",
    "rmtree",
}
CHANGING_METHODS |= {"copyfile", "copy2", "copytree", "truncate", "O_WRONLY", "O_CREAT"}


def changes_files(node):
    if isinstance(node, ast.Attribute):
        return node.attr in CHANGING_METHODS and ast.unparse(node.value) != "durable"
    if not isinstance(node, ast.Call):
        return False
    name = ast.unparse(node.func).rpartition(".")[2]
    if name == "replace":  # Unlike the method of a string, that of a path has one argument.
        return len(node.args) == 1 and not node.keywords
    constants = [
        part for argument in node.args for part in ast.walk(argument) if isinstance(part, ast.Constant)
    ]
    return name == "open" and any(
        part.value in ("w", "wb", "x", "xb", "a", "ab", "r+b") for part in constants
    )


def test_only_the_listed_modules_change_files_without_a_sync():
    patterns = " ".join(MAY_BE_LOST.values()).split()
    changing = set()
    for file in SOURCE.rglob("*.py"):
        if any(map(changes_files, ast.walk(ast.parse(file.read_text())))):
            changing.add(str(file.relative_to(SOURCE)))
    assert sorted(name for name in changing if not any(fnmatch(name, pattern) for pattern in patterns)) == []
    assert [pattern for pattern in patterns if not any(fnmatch(name, pattern) for name in changing)] == []


def test_deleting_a_link_to_a_directory_keeps_the_directory(tmp_path):
    durable.make_directory(tmp_path / "a" / "b", 0o700)
    durable.write(tmp_path / "a" / "b" / "file", b"text", 0o640)
    (tmp_path / "link").symlink_to("a")
    durable.delete(tmp_path / "link")
    assert (tmp_path / "a" / "b" / "file").stat().st_mode & 0o777 == 0o640
    durable.delete(tmp_path / "a")
    durable.delete(tmp_path / "a")
    assert not list(tmp_path.iterdir())
