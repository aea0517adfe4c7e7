"""Finds the line of the script that is running, and what the script does with the result of that line.

A marked result could not show that, because a function such as `re.search` reads a text without a trace. This
module reads the source instead, and takes a result as used unless it is plainly discarded or printed.
"""

import ast
import inspect
import io
import sysconfig
from collections.abc import Iterator
from functools import cache
from itertools import islice
from pathlib import PurePath
from types import CodeType, FrameType
from typing import Final, Literal

_STANDARD_LIBRARY: Final = sysconfig.get_path("stdlib")

_CONFIGURING: Final = frozenset({
    "__init__", "config", "configLinkStatus", "rename", "setARP", "setDefaultRoute", "setHostRoute", "setIP",
    "setMAC",
})  # fmt: skip
"""The methods of Mininet whose commands print nothing unless they fail."""

_PRINTING: Final = frozenset({"print", "info", "output", "debug", "warn", "warning", "error"})
_FORMATTING: Final = frozenset({
    "decode", "format", "join", "len", "lower", "replace", "repr", "round", "rstrip", "split", "splitlines",
    "str", "strip",
})  # fmt: skip


@cache
def _origin(file: str) -> Literal["python", "mininet", "library", "script"]:
    path = PurePath(file)
    if path.parent == PurePath(__file__).parent or file.startswith("<frozen"):
        return "python"
    if path.parent.name == "mininet" and path.stem in ("link", "net", "node", "nodelib", "topolib", "util"):
        return "mininet"
    if {"site-packages", "dist-packages"} & set(path.parts) and path.parent.name != "examples":
        return "library"
    return "python" if path.is_relative_to(_STANDARD_LIBRARY) else "script"


def _frames() -> Iterator[tuple[FrameType, str]]:
    """Yield the running functions with their origins, from the innermost."""
    frame = inspect.currentframe()
    while frame is not None:
        yield frame, _origin(frame.f_code.co_filename)
        frame = frame.f_back


def current_place() -> str:
    for frame, origin in _frames():
        if origin == "script":
            return f"{frame.f_code.co_filename}:{frame.f_lineno}"
    return ""


def is_mininet_configuring() -> bool:
    for frame, origin in _frames():
        if origin == "script":
            return False
        if origin == "mininet" and frame.f_code.co_name in _CONFIGURING:
            return True
    return False


def is_housekeeping() -> bool:
    """Check whether Python is loading a library, or reading the source for a traceback."""
    for frame, origin in _frames():
        if origin == "script":
            return False
        if frame.f_globals.get("__name__") in ("importlib._bootstrap", "linecache"):
            return True
    return True


def is_result_used() -> bool:
    """Check whether the result of the running call can influence what the script does next."""
    for frame, origin in _frames():
        if origin == "mininet" and frame.f_code.co_name in _CONFIGURING:
            return False
        if _raises_on_failure(frame):
            return True
        if origin in ("script", "library"):
            if frame.f_code.co_name == "<module>" and frame.f_globals.get("__spec__"):
                return True  # Other files can read the variables of an imported one.
            fates = _fates_of_instruction(frame.f_code.co_filename, frame.f_code, frame.f_lasti)
            if fates != {"returned"}:
                return "used" in fates
    return False


def _raises_on_failure(frame: FrameType) -> bool:
    function = (frame.f_globals.get("__name__"), frame.f_code.co_name)
    if function == ("subprocess", "run"):
        return bool(frame.f_locals["check"])
    return function in (("subprocess", "check_call"), ("mininet.util", "errFail"))


def next_statement() -> str:
    """Return the start of the statement with which the script would continue, unless it only tidies up."""
    for frame, origin in _frames():
        if origin == "script":
            source = _source(frame.f_code.co_filename)
            for statement in source.following(source.node_at(frame.f_code, frame.f_lasti)):
                if not _only_calls(statement, source.harmless_calls | {"stop", "cleanup", "exit"}):
                    return ast.unparse(statement).splitlines()[0]
    return ""


def find_call(file: str, function: str) -> str:
    """Return the place of a file's first call of a function or method with this name, or ''."""
    lines = _source(file).lines_calling(function)
    return f"{file}:{min(lines)}" if lines else ""


class _Source:
    def __init__(self, tree: ast.AST) -> None:
        self._parents: dict[ast.AST, ast.AST] = {}
        for parent in ast.walk(tree):
            self._parents.update(dict.fromkeys(ast.iter_child_nodes(parent), parent))
        own_functions = {node.name for node in self._parents if isinstance(node, ast.FunctionDef)}
        self.harmless_calls = (_PRINTING | _FORMATTING) - own_functions

    def lines_calling(self, function: str) -> list[int]:
        lines = []
        for node in self._parents:
            match node:
                case ast.Call(ast.Name(name) | ast.Attribute(_, name)) if name == function:
                    lines.append(node.lineno)
        return lines

    def node_at(self, code: CodeType, offset: int) -> ast.AST | None:
        """Return the call or attribute of an instruction. Each takes two bytes (see the module dis)."""
        line, end_line, column, end_column = next(islice(code.co_positions(), offset // 2, None))
        for node in self._parents:
            if isinstance(node, ast.Call | ast.Attribute):
                # The instruction for a method on a continuation line starts later than its expression.
                starts_within = (line or 0, column or 0) >= (node.lineno, node.col_offset)
                if starts_within and (end_line, end_column) == (node.end_lineno, node.end_col_offset):
                    return node
        return None

    def _ancestors(self, node: ast.AST) -> Iterator[ast.AST]:
        while node in self._parents:
            node = self._parents[node]
            yield node

    def fates(self, value: ast.AST, seen: set[str]) -> set[str]:
        """Return whether a value is 'used' or 'returned'. `seen` has the variables that hold it already."""
        statement = next(node for node in self._ancestors(value) if isinstance(node, ast.stmt))
        if not _only_calls(statement, self.harmless_calls, apart_from=value):
            return {"used"}
        if _may_fail_on(statement, value, self._ancestors(value)):
            return {"used"}
        match statement:
            case ast.Return():
                return {"returned"}
            case ast.Assign(targets):
                return self._fates_of_variables(statement, targets, seen)
        return set() if _has_no_effect(statement) else {"used"}

    def _fates_of_variables(self, statement: ast.AST, targets: list[ast.expr], seen: set[str]) -> set[str]:
        names = set()
        for target in targets:
            for variable in target.elts if isinstance(target, ast.Tuple) else [target]:
                if not isinstance(variable, ast.Name):
                    return {"used"}
                names.add(variable.id)
        names -= seen
        seen |= names
        scope = self._scope(statement)
        fates = {"used"} if isinstance(scope, ast.ClassDef) else set()
        for node in ast.walk(scope):
            match node:
                case ast.Name(name, ast.Load()) if name in names:
                    further = self.fates(node, seen)
                    fates |= {"used"} if further and self._scope(node) is not scope else further
                case ast.Global(shared) | ast.Nonlocal(shared) if names.intersection(shared):
                    fates.add("used")
                case ast.Name("locals" | "globals" | "vars" | "eval" | "exec"):
                    fates.add("used")
        return fates

    def _scope(self, node: ast.AST) -> ast.AST:
        kinds = (ast.FunctionDef, ast.AsyncFunctionDef, ast.ClassDef, ast.Module)
        return next(parent for parent in self._ancestors(node) if isinstance(parent, kinds))

    def following(self, node: ast.AST | None) -> Iterator[ast.AST]:
        """Yield the statements of the same function that can run after a node."""
        while node in self._parents and not isinstance(node, ast.FunctionDef):
            parent = self._parents[node]
            for _, block in ast.iter_fields(parent):
                if isinstance(node, ast.stmt) and isinstance(block, list) and node in block:
                    yield from block[block.index(node) + 1 :]
            if isinstance(parent, ast.For | ast.While):
                yield parent
            if isinstance(parent, ast.Try) and node not in parent.finalbody:
                yield from (*parent.orelse, *parent.finalbody)
            node = parent


def _only_calls(node: ast.AST, names: frozenset[str], apart_from: ast.AST | None = None) -> bool:
    """Check that code calls nothing but the named functions, and those that return an address or the time."""
    if node is apart_from:
        return True
    match node:
        case ast.Call(ast.Name(name) | ast.Attribute(_, name)) if name in names:
            pass
        case ast.Call(ast.Attribute(_, "IP" | "MAC" | "time")):
            pass
        case (
            ast.Call() | ast.NamedExpr() | ast.Lambda() | ast.Yield() | ast.YieldFrom() | ast.keyword("file")
        ):
            return False
    return all(_only_calls(child, names, apart_from) for child in ast.iter_child_nodes(node))


def _may_fail_on(statement: ast.AST, value: ast.AST, around: Iterator[ast.AST]) -> bool:
    """Check whether a statement takes a text apart, so that the text decides if it raises an exception."""
    if isinstance(statement, ast.Assign) and isinstance(statement.targets[0], ast.Tuple):
        return statement.value is not value
    return any(isinstance(node, ast.Subscript) and node.value is not value for node in around)


def _has_no_effect(statement: ast.AST) -> bool:
    """Check that a statement neither assigns nor jumps."""
    statements = (node for node in ast.walk(statement) if isinstance(node, ast.stmt))
    return all(isinstance(node, ast.Expr | ast.If | ast.Pass) for node in statements)


@cache
def _source(file: str) -> _Source:
    try:
        with io.FileIO(file) as stream:  # `open` would count as a step of the script.
            return _Source(ast.parse(stream.read()))
    except OSError, SyntaxError, ValueError:  # Without a source, every result counts as used.
        return _Source(ast.parse(""))


@cache
def _fates_of_instruction(file: str, code: CodeType, offset: int) -> set[str]:
    source = _source(file)
    node = source.node_at(code, offset)
    return {"used"} if node is None else source.fates(node, set())
