"""Format the daemon's log as plain text, or as one JSON object for each line.

The format of the log does not depend on the destination, because people read the systemd journal and
`daemon.log` as well as terminals. In the journal, each line begins with its priority, as sd-daemon(3)
describes, and text has no timestamp. That needs no library, and keeps the lines in order with the other
output of the process.

Logs escape control characters, so that a name cannot forge a line.
"""

import json
import logging
import os
import syslog
from datetime import UTC, datetime
from typing import Final, Literal, TextIO

from vswitchctl.runtime.control_characters import escape_line

ABOUT: Final = ("topology", "entity", "bridge", "operation")
"""A log call can pass these keys in `extra=` to name the objects that the message concerns."""

TEXT: Final = "%(asctime)s %(levelname)s %(name)s: %(message)s"

JOURNAL_TEXT: Final = TEXT.removeprefix("%(asctime)s ")
"""The journal records the time of each line by itself."""

PRIORITIES: Final = (
    (logging.CRITICAL, syslog.LOG_CRIT),
    (logging.ERROR, syslog.LOG_ERR),
    (logging.WARNING, syslog.LOG_WARNING),
    (logging.INFO, syslog.LOG_INFO),
)


class TextLines(logging.Formatter):
    """Writes each message as one line without control characters, and indents a traceback below it."""

    def formatMessage(self, record: logging.LogRecord) -> str:
        return escape_line(super().formatMessage(record))

    def format(self, record: logging.LogRecord) -> str:
        # Indent continuation lines, so that a newline in an exception's text cannot forge a log record.
        return "\n  ".join(map(escape_line, super().format(record).split("\n")))


class JsonLines(logging.Formatter):
    """Writes each log record as a JSON object, with its time in UTC in the format of RFC 3339."""

    def format(self, record: logging.LogRecord) -> str:
        when = datetime.fromtimestamp(record.created, UTC).isoformat(timespec="milliseconds")
        line = {
            "time": when.replace("+00:00", "Z"),
            "level": record.levelname,
            "logger": record.name,
            "message": record.getMessage(),
        }
        for name in ABOUT:
            value = record.__dict__.get(name)
            if value:
                line[name] = value
        if record.exc_info:
            line["traceback"] = self.formatException(record.exc_info)
        return escape_line(json.dumps(line, ensure_ascii=False, default=str))


class JournalHandler(logging.StreamHandler[TextIO]):
    """Starts each line with its priority, which the journal removes from the text (sd-daemon(3))."""

    def format(self, record: logging.LogRecord) -> str:
        priority = next((number for level, number in PRIORITIES if record.levelno >= level), syslog.LOG_DEBUG)
        return "\n".join(f"<{priority}>{line}" for line in super().format(record).split("\n"))


def _is_stderr_the_journal() -> bool:
    """Compare standard error with $JOURNAL_STREAM, which child processes inherit (systemd.exec(5))."""
    try:
        status = os.fstat(2)
    except OSError:
        return False
    return os.environ.get("JOURNAL_STREAM") == f"{status.st_dev}:{status.st_ino}"


def about(owner: tuple[str, str]) -> dict[str, str]:
    """Return the `extra=` fields that name the topology and the object that a log message is about."""
    topology, entity = owner
    return {"topology": topology, "entity": entity}


def set_up(level: str, form: Literal["text", "json"]) -> None:
    """Send the log to standard error."""
    is_journal = _is_stderr_the_journal()
    handler = JournalHandler() if is_journal else logging.StreamHandler()
    if form == "json":
        handler.setFormatter(JsonLines())
    else:
        handler.setFormatter(TextLines(JOURNAL_TEXT if is_journal else TEXT))
    logging.basicConfig(level=level, handlers=[handler])
    # Suppress the debug messages of asyncio and pyroute2, which would log every netlink call.
    for library in ("asyncio", "pyroute2"):
        logging.getLogger(library).setLevel(max(logging.INFO, logging.getLogger().level))
