"""Diverts the files that a script writes into a scratch directory, because its results are invented."""

import builtins
import errno
import io
import os
import shutil
import sys
import tempfile
from collections.abc import Callable
from pathlib import PurePath
from typing import Any, Final

from vswitchctl.topology.formats.mininet_import import call_sites
from vswitchctl.topology.formats.mininet_import.journal import Journal
from vswitchctl.topology.formats.mininet_import.recording import Action, Step

_WRITE_FLAGS: Final = os.O_WRONLY | os.O_RDWR | os.O_CREAT | os.O_TRUNC
_DEVICES: Final = (os.devnull, "/dev/stdout", "/dev/stderr", "/dev/tty", "/dev/urandom")
_READING: Final = ("access", "lstat", "readlink", "stat")
_LISTING: Final = ("listdir", "scandir")
_CHANGING: Final = (
    "chmod", "chown", "lchown", "link", "mkfifo", "mknod", "remove", "removexattr", "rename", "replace",
    "rmdir", "setxattr", "symlink", "truncate", "unlink", "utime",
)  # fmt: skip

_real_open: Final = open
_real_os: Final = dict(vars(os))


def _exists(path: str | PurePath) -> bool:
    return bool(_real_os["access"](path, os.F_OK))


def _absolute(file: Any) -> str:
    return os.path.abspath(os.fsdecode(file))  # noqa: PTH100


class ScratchFiles:
    """The scratch directory mirrors the root directory, and has only what the script has written."""

    def __init__(self, journal: Journal, scratch: str) -> None:
        self._journal = journal
        self._scratch = os.path.realpath(scratch)
        self._diverted: set[str] = set()
        self._opened: dict[str, tuple[Step, Action]] = {}

    def install(self) -> None:
        tempfile.gettempdir()  # The first call writes a test file.
        vars(builtins).update(open=self._open)
        vars(io).update(open=self._open)
        vars(os).update(open=self._open_descriptor, mkdir=self._make_directory)
        vars(os).update(chdir=self._change_directory, getcwd=self._current_directory)
        vars(os).update({name: self._reading(_real_os[name]) for name in _READING})
        vars(os).update({name: self._listing(_real_os[name]) for name in _LISTING})
        vars(os).update(dict.fromkeys(_CHANGING, self._skip_change))
        vars(shutil).update(rmtree=self._skip_change)
        sys.addaudithook(self._refuse_other_writes)

    def hand_to_process(self, stream: Any) -> str | None:
        """Return the path of a file that the script has opened for a process's output, if it is one."""
        descriptor = stream if isinstance(stream, int) else stream.fileno()
        path: str = _real_os["readlink"](f"/proc/self/fd/{descriptor}").removeprefix(self._scratch)
        if path in self._opened:
            step, action = self._opened[path]
            if not isinstance(stream, int):
                stream.flush()
            old_size = (
                _real_os["stat"](path).st_size if action == Action.APPEND_TO_FILE and _exists(path) else 0
            )
            if os.fstat(descriptor).st_size == old_size:  # The script itself has written nothing.
                step.action = action
            return path
        return path if path == os.devnull else None

    def _refuse_other_writes(self, event: str, arguments: tuple[Any, ...]) -> None:
        writes = event == "open" and arguments[2] & _WRITE_FLAGS and not isinstance(arguments[0], int)
        if writes or event == "sqlite3.connect":
            path = os.fsdecode(arguments[0])
            is_directory = _exists(f"{path}/.")  # The module tempfile names one, and then uses `os.open`.
            if not (path.startswith(self._scratch) or path in (*_DEVICES, ":memory:") or is_directory):
                self._journal.unknown(f"writes to {path}")
                raise PermissionError("the import changes no files")

    def _open(self, file: Any, mode: str = "r", *arguments: Any, **options: Any) -> Any:
        if not options.get("opener"):
            file = (
                self._to_write(file, empties="w" in mode) if set(mode) & set("wax+") else self._to_read(file)
            )
        stream: Any = _real_open(file, mode, *arguments, **options)
        if isinstance(file, str) and file.startswith(self._scratch):
            buffer = getattr(stream, "buffer", stream)
            getattr(buffer, "raw", buffer).name = file.removeprefix(self._scratch)
        return stream

    def _open_descriptor(self, path: Any, flags: int, *arguments: Any, **options: Any) -> Any:
        if flags & _WRITE_FLAGS:
            is_unnamed = flags & os.O_TMPFILE == os.O_TMPFILE
            path = self._scratch if is_unnamed else self._to_write(path, empties=bool(flags & os.O_TRUNC))
        else:
            path = self._to_read(path)
        return _real_os["open"](path, flags, *arguments, **options)

    def _reading(self, read: Callable[..., object]) -> Callable[..., object]:
        return lambda path=".", *arguments, **options: read(self._to_read(path), *arguments, **options)

    def _listing(self, read: Callable[..., object]) -> Callable[..., object]:
        def list_files(path: Any = ".") -> object:
            located = self._to_read(path)
            if not call_sites.is_housekeeping():
                self._journal.invent(f"the list of the files in {path}, which can change")
            return read(located)

        return list_files

    def _to_read(self, file: Any) -> Any:
        if isinstance(file, int) or not file:
            return file
        if call_sites.is_housekeeping():
            return self._locate(file)
        self._remember_directory(file)
        if self._journal.are_files_stale:
            self._journal.invent(f"{os.fsdecode(file)}, which an earlier step may have changed")
        else:
            self._remember_check(_absolute(file))
        return self._locate(file)

    def _remember_check(self, path: str) -> None:
        is_program = str(PurePath(path).parent) in os.get_exec_path()
        if path not in self._diverted and not is_program and call_sites.is_result_used():
            self._journal.recording.checked_files[path] = _exists(path)

    def _remember_directory(self, file: Any) -> None:
        path = _absolute(file)
        if _exists(f"{path}/."):
            self._journal.recording.directories.append(path)

    def _locate(self, file: Any) -> Any:
        path = _absolute(file)
        if path in self._diverted:
            return self._scratch + path
        return path if _real_os["getcwd"]().startswith(self._scratch) else file

    def _to_write(self, file: Any, *, empties: bool) -> Any:
        if isinstance(file, int) or _absolute(file) in _DEVICES:
            return file
        path = _absolute(file)
        copy = self._divert(path)
        if not empties and _exists(path) and not _exists(copy):
            with _real_open(path, "rb") as source, _real_open(copy, "wb") as target:
                shutil.copyfileobj(source, target)
        if not call_sites.is_housekeeping():
            step = self._journal.add(Action.CHANGE_FILE, path)
            self._opened[path] = (step, Action.EMPTY_FILE if empties else Action.APPEND_TO_FILE)
        return copy

    def _divert(self, path: str) -> str:
        self._diverted.add(path)
        for parent in reversed(PurePath(self._scratch + path).parents):
            if not _exists(parent):
                _real_os["mkdir"](parent)
        return self._scratch + path

    def _make_directory(self, path: Any, *_: object, **__: object) -> None:
        if not call_sites.is_housekeeping():
            self._remember_directory(path)
        if not _exists(self._locate(path)):
            _real_os["mkdir"](self._divert(_absolute(path)))
        elif not self._journal.are_files_stale:  # Otherwise, the script may just have deleted it.
            raise FileExistsError(errno.EEXIST, os.strerror(errno.EEXIST), path)
        if not call_sites.is_housekeeping():
            self._journal.add(Action.MAKE_DIRECTORY, _absolute(path))

    def _change_directory(self, path: Any) -> None:
        _real_os["chdir"](path if isinstance(path, int) else self._locate(path))

    def _current_directory(self) -> str:
        return str(_real_os["getcwd"]()).removeprefix(self._scratch)

    def _skip_change(self, *arguments: object, **options: object) -> None:
        if call_sites.is_housekeeping():
            return
        self._journal.are_files_stale = True
        for argument in (*arguments, *options.values()):
            if isinstance(argument, str | bytes | os.PathLike):
                self._journal.add(Action.CHANGE_FILE, _absolute(argument))
