"""Topology files that use every key."""

from pathlib import Path

TEXTS = Path(__file__).with_suffix(".yaml").read_text().split("---\n")
