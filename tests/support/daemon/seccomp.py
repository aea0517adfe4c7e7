"""Compile system call filters to BPF programs with libseccomp."""

import ctypes
import functools
import os
import tempfile
from collections.abc import Iterable
from typing import NamedTuple

# These numbers are from seccomp.h of libseccomp.
ALLOW = 0x7FFF0000
_ERRNO = 0x00050000
_NOT_EQUAL, _EQUAL, _GREATER, _MASKED_EQUAL = 1, 4, 6, 7


class Condition(ctypes.Structure):
    """A comparison of one argument of a system call: struct scmp_arg_cmp."""

    _fields_ = (
        ("argument", ctypes.c_uint),
        ("operator", ctypes.c_int),
        ("first", ctypes.c_uint64),
        ("second", ctypes.c_uint64),
    )


class Rule(NamedTuple):
    """The action for a system call whose arguments meet all conditions."""

    action: int
    call: str
    conditions: tuple[Condition, ...] = ()


def fail_with(error_number: int) -> int:
    """Return the action that makes a system call fail with this errno."""
    return _ERRNO | error_number


def equals(argument: int, value: int) -> Condition:
    return Condition(argument, _EQUAL, value, 0)


def differs_from(argument: int, value: int) -> Condition:
    return Condition(argument, _NOT_EQUAL, value, 0)


def exceeds(argument: int, value: int) -> Condition:
    return Condition(argument, _GREATER, value, 0)


def has_bits(argument: int, bits: int) -> Condition:
    return Condition(argument, _MASKED_EQUAL, bits, bits)


@functools.cache
def _library() -> ctypes.CDLL:
    library = ctypes.CDLL("libseccomp.so.2")
    library.seccomp_init.restype = ctypes.c_void_p
    return library


def compile_filter(default_action: int, rules: Iterable[Rule]) -> bytes:
    """Return a BPF program that accepts only the native architecture and applies these rules.

    Rules for system calls that this architecture or this libseccomp does not have are skipped.
    """
    library = _library()
    context = ctypes.c_void_p(library.seccomp_init(ctypes.c_uint32(default_action)))
    assert context, "libseccomp refuses the default action"
    try:
        for rule in rules:
            number = library.seccomp_syscall_resolve_name(rule.call.encode())
            if number < 0:
                continue
            conditions = (Condition * len(rule.conditions))(*rule.conditions)
            action = ctypes.c_uint32(rule.action)
            result = library.seccomp_rule_add_array(context, action, number, len(conditions), conditions)
            assert result == 0, f"libseccomp refuses a rule for {rule.call}: {os.strerror(-result)}"
        with tempfile.TemporaryFile() as file:
            result = library.seccomp_export_bpf(context, file.fileno())
            assert result == 0, f"libseccomp cannot export the filter: {os.strerror(-result)}"
            file.seek(0)
            return file.read()
    finally:
        library.seccomp_release(context)
