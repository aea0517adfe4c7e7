"""Describe an error of an app in terms of the app's own files."""

import importlib
import re
from itertools import dropwhile
from pathlib import Path
from traceback import FrameSummary, StackSummary, TracebackException, extract_tb

import os_ken
from oslo_config.cfg import ConfigSourceValueError

from vswitchctl.app_runner.aliases import MissingPart
from vswitchctl.app_runner.green import eventlet_names
from vswitchctl.app_runner.launch import FETCH_RYU
from vswitchctl.runtime import sandbox
from vswitchctl.runtime.compiled_modules import LIBRARY_REMEDY, explain_other_python

_RUNNER = (f"{Path(__file__).parent}/", "<frozen ", f"{Path(importlib.__file__).parent}/")
_OS_KEN = f"{Path(os_ken.__file__).parent}/"

_PYTHON_2_MODULES = {
    "BaseHTTPServer", "ConfigParser", "Queue", "SimpleHTTPServer", "SocketServer", "StringIO", "Tkinter",
    "__builtin__", "cPickle", "cStringIO", "commands", "httplib", "sets", "thread", "urllib2", "urlparse",
    "xmlrpclib",
}  # fmt: skip
_CONVERT = "convert it to Python 3, for example with 2to3"


def describe(error: Exception) -> str:
    """Return one line for an error with a known remedy, and otherwise the traceback."""
    if isinstance(error, SyntaxError) and error.filename and Path(error.filename).is_file():
        return f"error: {error.filename}, line {error.lineno}: {_explain_bad_syntax(error.msg)}"
    if isinstance(error, ConfigSourceValueError):
        return f"error: {_explain_bad_value(error)}"
    if explanation := _explain_failed_import(error):
        return f"error: {_locate(error)}{explanation}"
    return format_traceback(error)


def format_traceback(error: BaseException) -> str:
    report = TracebackException.from_exception(error)
    # An error without a frame of an app is ours or os-ken's, and keeps all its frames.
    report.stack = StackSummary.from_list(_select_frames(report.stack) or report.stack)
    return "".join(report.format()).rstrip()


def _select_frames(frames: list[FrameSummary]) -> list[FrameSummary]:
    foreign = [frame for frame in frames if not frame.filename.startswith(_RUNNER)]
    return list(dropwhile(lambda frame: frame.filename.startswith(_OS_KEN), foreign))


def _locate(error: Exception) -> str:
    frames = _select_frames(extract_tb(error.__traceback__))
    return f"{frames[-1].filename}, line {frames[-1].lineno}: " if frames else ""


def _explain_bad_syntax(problem: str) -> str:
    if "utf-8" in problem.lower():  # The wording depends on the release of Python.
        return f"{problem}; save the file as UTF-8"
    return f"{problem}; correct the line, or if the file is for Python 2, {_CONVERT}"


def _explain_bad_value(error: Exception) -> str:
    # oslo.config has the name of the file only in its message, inside the text of a Python object.
    problem = re.sub(r"LocationInfo\(.*?detail='(.*?)'\)", r"\1", " ".join(str(error).split()))
    return f"{problem}; correct the value, and give a comment a line of its own"


def _explain_failed_import(error: Exception) -> str:
    if isinstance(error, MissingPart):
        return _explain_missing_part(str(error))
    if isinstance(error, ImportError) and (error.name or "").partition(".")[0] == "eventlet":
        return f"this part of eventlet is missing; {eventlet_names.REMEDY}"
    if mismatch := explain_other_python(error):
        return f"{mismatch}; {LIBRARY_REMEDY}"
    if isinstance(error, ModuleNotFoundError) and error.name:
        return _explain_missing_module(error.name)
    return ""


def _explain_missing_part(name: str) -> str:
    if name.startswith("ryu.app."):
        place = " outside the sandbox" if sandbox.is_inside() else ""
        return f"cannot find {name}; if it is one of Ryu's samples, fetch them{place} with: {FETCH_RYU}"
    return f"{name} is a part of Ryu that os-ken does not have; remove the import, or run Ryu itself"


def _explain_missing_module(name: str) -> str:
    if name in _PYTHON_2_MODULES:
        return f"the module {name} exists only in Python 2; {_CONVERT}"
    return f"the module {name} is not installed; {LIBRARY_REMEDY}"
