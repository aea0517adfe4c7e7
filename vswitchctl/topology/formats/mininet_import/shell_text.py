"""Splits a line for the shell into its commands, and tells what kind of work they do."""

import re
import shlex
from pathlib import PurePath
from typing import Final, NamedTuple

_QUOTED: Final = re.compile(r"""'[^']*'|"(?:\\.|[^"\\])*"|\\.""", re.DOTALL)
_DISCARDED_OUTPUT: Final = re.compile(r"\s[12&]?>\s*(/dev/null|&[12])(?![^\s;&|])|\|\|\s*true\s*$")
_SEPARATOR: Final = re.compile(r"&&|\|\||[;|\n]|(?<![<>])&(?!>)|\Z")
_COMPOUND: Final = re.compile(r"[(){}#'\"]|<<|(^|[;&|\n])\s*(if|for|while|until|case)\s")

_NETWORK_TOOLS: Final = frozenset({
    "arp", "brctl", "bridge", "ebtables", "ethtool", "ifconfig", "ip", "ip6tables", "iptables", "nft",
    "ovs-ofctl", "ovs-vsctl", "route", "sysctl", "tc", "vconfig",
})  # fmt: skip
_WRITING_NO_FILE: Final = _NETWORK_TOOLS | {
    "cat", "clear", "echo", "grep", "kill", "killall", "ls", "mn", "modprobe", "netstat", "pgrep", "ping",
    "pkill", "sleep", "ss", "true", "uname",
}  # fmt: skip

_MEASUREMENT: Final = re.compile(
    r"(^|[;&|(\n]|\b(do|sudo|nohup|time|timeout \S+)\s)\s*(\S*/)?"
    r"((ping6?|fping|hping3|arping|traceroute6?|tracepath|mtr|netperf|curl|wget|ab)\s"
    r"|iperf3?\s([^;&|]*\s)?(-c|--client))"
)


class Part(NamedTuple):
    """A simple command. If the shell would have to expand or parse it further, it has no words."""

    text: str
    words: list[str]
    separator: str
    """The operator that follows it."""

    @property
    def program(self) -> str:
        return self.words[0] if self.words else ""


def split(line: str) -> list[Part]:
    unquoted = _QUOTED.sub(lambda match: "_" * len(match[0]), line)
    if _COMPOUND.search(unquoted) or "`" in line or "$(" in line:
        return [Part(line, [], "")]
    unquoted = _DISCARDED_OUTPUT.sub(lambda match: " " * len(match[0]), unquoted)
    parts = []
    start = 0
    for separator in _SEPARATOR.finditer(unquoted):
        text = line[start : separator.start()]
        if text.strip():
            parts.append(Part(text, _words(text), separator[0]))
        start = separator.end()
    return parts


def _words(text: str) -> list[str]:
    text = _DISCARDED_OUTPUT.sub(" ", text)
    text = re.sub(r"\s\d>", " >", text)  # In 'echo 1>file', the digit belongs to the redirection.
    lexer = shlex.shlex(text, posix=True, punctuation_chars=True)
    lexer.whitespace_split = True
    try:
        words = list(lexer)
    except ValueError:
        return []
    if words[:1] == ["sudo"]:
        del words[0]
    if words and words[0].startswith(("/bin/", "/sbin/", "/usr/bin/", "/usr/sbin/")):
        words[0] = PurePath(words[0]).name
    return words


def _sets_kernel_parameter(part: Part) -> bool:
    match part.words:
        case ["echo", _, ">", path]:
            return path.startswith("/proc/sys/net/")
    return False


def only_configures(line: str) -> bool:
    """Check whether a line does nothing but read or change network settings."""
    return all(part.program in _NETWORK_TOOLS or _sets_kernel_parameter(part) for part in split(line))


def may_change_network(line: str) -> bool:
    for part in split(line):
        reads = any(word.startswith(("show", "dump", "list", "get")) for word in part.words)
        if part.program in _NETWORK_TOOLS and len(part.words) > 2 and not reads:
            return True
    return False


def may_change_files(line: str) -> bool:
    for part in split(line):
        has_way_out = any(">" in word or word == "exec" for word in part.words)
        if (part.program not in _WRITING_NO_FILE or has_way_out) and not _sets_kernel_parameter(part):
            return True
    return False


def is_measurement(line: str) -> bool:
    return _MEASUREMENT.search(line) is not None
