"""Traces packets across the hosts of a lab."""

import json
from typing import Any

from tests.support.lab.labs import Lab


def trace(lab: Lab, host: str, *arguments: str) -> dict[str, Any]:
    """As a daemon tells it, whichever host the packet is on."""
    view: dict[str, Any] = json.loads(lab.on(host, "vswitchctl", "trace", *arguments, "--json").stdout)
    return view


def bridges(way: dict[str, Any]) -> list[str]:
    return list(dict.fromkeys(hop["bridge"] for hop in way["hops"]))
