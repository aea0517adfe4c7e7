"""Replaces the methods with which a node of Mininet runs commands, and records how it would run each one."""

import os
import re
import shlex
import subprocess
import sys
from collections.abc import Callable
from typing import Any, Final, NoReturn

from vswitchctl.topology.formats.mininet_import import shell_text
from vswitchctl.topology.formats.mininet_import.installed import mininet
from vswitchctl.topology.formats.mininet_import.journal import Journal
from vswitchctl.topology.formats.mininet_import.processes import RecordedProcess, look_up_program
from vswitchctl.topology.formats.mininet_import.recording import NO_PID, STATIC_ARP, Action, Step
from vswitchctl.topology.formats.mininet_import.scratch_files import ScratchFiles

_KNOWN_OPTIONS: Final = frozenset({
    "bufsize", "close_fds", "cwd", "encoding", "env", "errors", "start_new_session", "stderr", "stdout",
    "text", "universal_newlines",
})  # fmt: skip
"""The options of `Popen` that the saved script repeats, or that mean nothing to the process."""


def _as_method(function: Callable[..., object]) -> Callable[..., object]:
    """Wrap a bound method, so that it receives the node when it is set on Mininet's class."""
    return lambda node, *arguments, **options: function(node, *arguments, **options)  # noqa: PLW0108


class Shells:
    def __init__(self, journal: Journal, files: ScratchFiles, carries_packets: Callable[[], bool]) -> None:
        self._journal = journal
        self._files = files
        self._carries_packets = carries_packets
        self._sent: dict[str, Step | str] = {}
        """Maps each node to the command for which it has not waited yet, or to its true output."""
        self._arp: Step | None = None

    def install(self) -> None:
        os.environ.setdefault("SHELL", "/bin/bash")  # Node.popen needs it, and sudo sets it.
        node = mininet("node").Node
        node.sendCmd = _as_method(self._send)
        node.waitOutput = _as_method(self._wait)
        node.sendInt = _as_method(self._interrupt)
        node.monitor = node.read = node.waitReadable = _as_method(self._read)
        node.write = _as_method(self._write)
        node.stdin = node.stdout = property(self._refuse_terminal, lambda *_: None)
        node._popen = _as_method(self._spawn)
        node.setARP = _as_method(self._set_arp)

    def wait_listening(
        self, client: Any = None, server: Any = "127.0.0.1", port: int = 80, timeout: float | None = None
    ) -> bool:
        """Stand in for Mininet's `waitListening`."""
        address = server if isinstance(server, str) else server.IP()
        if client is None:
            self._journal.recording.omit(f"the wait for port {port}", address)
        else:
            loop = f"until (: </dev/tcp/{address}/{port}) 2>/dev/null; do sleep 0.5; done"
            self._journal.add(Action.RUN, f'timeout {timeout or 0} bash -c "{loop}"', client.name)
        self._journal.invent(f"the state of port {port}")
        return True

    def _notice_measurement(self, node: Any, line: str) -> None:
        if node.inNamespace and shell_text.is_measurement(line) and self._carries_packets():
            self._journal.add(Action.MEASURE, f"runs '{line.strip()}'")

    def _send(self, node: Any, *words: Any, **options: object) -> None:
        if node.waiting:
            raise AssertionError(f"{node.name} has not waited for its last command")  # As in Mininet.
        listed = words[0] if len(words) == 1 and isinstance(words[0], list) else words
        line = " ".join(map(str, listed))
        node.waiting = True
        node.lastCmd = line
        node.lastPid = NO_PID if line.endswith("&") or options.get("printPid") else None
        # Mininet does not run a line without a word.
        answer = look_up_program(self._journal, line) if re.search(r"\w", line) else ""
        if answer is not None:
            self._sent[node.name] = answer.replace("\n", "\r\n")
            return
        self._notice_measurement(node, line)
        step = self._sent[node.name] = self._journal.add(Action.SEND, line, node.name)
        if re.search(r"[\x00-\x08\x0b-\x1f\x7f]", line):
            step.doubt = "sends a control character to a terminal"

    def _wait(self, node: Any, *_: object, **__: object) -> str:
        node.waiting = False
        sent = self._sent.pop(node.name, "")
        if isinstance(sent, str):
            return sent
        if sent is self._journal.recording.steps[-1]:
            sent.action = Action.RUN
        else:
            self._journal.add(Action.FINISH, node=node.name)
        self._journal.invent(f"the output of '{sent.text.strip()}'")
        return ""

    def _interrupt(self, node: Any, intr: str = "\x03") -> None:
        if node.waiting and intr == "\x03":
            self._journal.add(Action.INTERRUPT, node=node.name)
        else:
            self._write(node, intr)

    def _read(self, node: Any, *_: object, **__: object) -> str:
        self._journal.unknown(f"reads from the terminal of {node.name}")
        return self._wait(node)

    def _write(self, node: Any, _data: str) -> None:
        event = f"types into the terminal of {node.name}"
        sent = self._sent.get(node.name)
        if isinstance(sent, Step):
            sent.doubt = event
        self._journal.unknown(event)

    def _refuse_terminal(self, node: Any) -> NoReturn:
        self._journal.unknown(f"uses the terminal of {node.name}")
        raise OSError("the import starts no shells")

    def _spawn(self, node: Any, command: list[object], **options: Any) -> RecordedProcess:
        """Record the words into which Mininet's own `popen` has turned its arguments."""
        words = [str(word) for word in command]
        if words[:3] == ["mnexec", "-da", str(NO_PID)]:
            del words[:3]
        else:
            options["mncmd"] = True
        self._notice_measurement(node, " ".join(words[2:] if words[1:2] == ["-c"] else words))
        process = RecordedProcess(self._journal, node.name, words, options)
        step = process.step
        if step is None:
            return process
        if options.get("stdin") in (subprocess.PIPE, subprocess.DEVNULL):
            del options["stdin"]
        unknown = [name for name, value in options.items() if value and name not in _KNOWN_OPTIONS]
        step.context = self._journal.context(options.get("cwd") or "", options.get("env"))
        for number, name in enumerate(("stdout", "stderr"), 1):
            redirection = self._redirection(number, options.get(name))
            if redirection is None:
                unknown.append(name)
            else:
                step.context.redirections += redirection
        if unknown:
            step.doubt = f"starts a process with the option '{unknown[0]}'"
        return process

    def _redirection(self, number: int, stream: object) -> str | None:
        if stream in (None, subprocess.PIPE, sys.stdout, sys.__stdout__, sys.stderr):
            return ""
        if stream == subprocess.STDOUT:
            return " 2>&1"
        path = os.devnull if stream == subprocess.DEVNULL else self._files.hand_to_process(stream)
        self._journal.are_files_stale |= path != os.devnull
        return None if path is None else f" {number}>>{shlex.quote(path)}"

    def _set_arp(self, node: Any, ip: str, mac: str) -> str:
        """Join the entries of a host, because `staticArp` adds one for each pair of hosts."""
        text = f"{STATIC_ARP}{ip} {mac}"
        last = self._arp
        is_latest = last is not None and last is self._journal.recording.steps[-1]
        if last and is_latest and (last.node, last.is_after_start) == (node.name, self._journal.started):
            last.text += f"; {text}"
        else:
            self._arp = self._journal.add(Action.RUN, text, node.name)
            self._arp.is_by_mininet = True
        return ""
