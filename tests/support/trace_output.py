"""Parses the default output of `vswitchctl trace`."""

import re


def stage_lines(output: str) -> list[tuple[str, str]]:
    """Return each stage's label and text. The history, the offer to send and the verdict are left out."""
    matches = (re.fullmatch(r"(\w+(?: \w+)?)  +(.*)", line) for line in output.splitlines()[:-1])
    return [(match[1], match[2]) for match in matches if match and match[1] not in ("history", "not sent")]
