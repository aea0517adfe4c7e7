"""Parse the durations and the points in time that options accept."""

import re
from datetime import UTC, datetime, timedelta
from typing import Final

from vswitchctl.errors import UserError

UNITS: Final = {"s": 1, "m": 60, "h": 3600, "d": 86400, "w": 7 * 86400}


def parse_duration(text: str) -> int | None:
    """Convert a duration such as '30d' to seconds. Return None if the text is not a duration."""
    match = re.fullmatch(r"([1-9][0-9]{0,8})([smhdw])", text)
    return None if match is None else int(match[1]) * UNITS[match[2]]


def parse_since(text: str) -> datetime:
    """Convert an age such as '10m', or an ISO 8601 time, to a point in time. The default zone is local."""
    try:
        seconds = parse_duration(text)
        if seconds is not None:
            return datetime.now(UTC) - timedelta(seconds=seconds)
        return datetime.fromisoformat(text).astimezone(UTC)
    except (ValueError, OverflowError) as error:
        raise UserError(
            f"--since: '{text}' is not a valid age or time",
            "write an age such as 30s, 10m, 2h or 1d, or a time such as '2026-01-31 14:00'",
        ) from error
