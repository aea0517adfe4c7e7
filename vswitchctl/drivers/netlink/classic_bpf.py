"""Assembles classic BPF programs that use labels as jump targets.

The instructions are described in Documentation/networking/filter.rst of Linux. Loading a classic program
does not need CAP_BPF, which the systemd unit does not grant.
"""

import ctypes
import socket
import struct
from collections.abc import Iterable
from typing import Final, NamedTuple

# These opcodes are from linux/bpf_common.h and linux/filter.h. A is the accumulator, X is the index register.
LOAD_WORD = 0x20
LOAD_HALF = 0x28
LOAD_BYTE = 0x30
LOAD_WORD_AFTER_X = 0x40
LOAD_HALF_AFTER_X = 0x48
LOAD_BYTE_AFTER_X = 0x50
LOAD_LENGTH = 0x80
SET_X = 0x01
COPY_A_TO_X = 0x07
AND = 0x54
ADD = 0x04
ADD_X = 0x0C
IF_EQUAL = 0x15
IF_EQUAL_X = 0x1D
IF_GREATER = 0x25
IF_ANY_BIT = 0x45
RETURN = 0x06

PACKET_TYPE: Final = 0xFFFFF004
"""The special BPF offset SKF_AD_PKTTYPE.

A BPF program reads from this offset to get the packet type, such as PACKET_LOOPBACK.
"""

_SO_ATTACH_FILTER: Final = 26
_SOCK_FILTER: Final = struct.Struct("HBBI")
INSTRUCTION_BYTES: Final = _SOCK_FILTER.size


class Instruction(NamedTuple):
    """Describes one classic BPF instruction.

    A conditional jump continues at the label `then` if its condition is true, and at the label `otherwise` if
    not. An empty label means the next instruction.
    """

    opcode: int
    operand: int = 0
    then: str = ""
    otherwise: str = ""


Line = Instruction | str
"""One line of a BPF program: either an instruction, or a string that serves as a jump label."""


def assemble(lines: Iterable[Line]) -> bytes:
    """Return the program as an array of struct sock_filter."""
    instructions: list[Instruction] = []
    labels: dict[str, int] = {}
    for line in lines:
        if isinstance(line, str):
            labels[line] = len(instructions)
        else:
            instructions.append(line)
    program = b""
    for position, instruction in enumerate(instructions):
        # A jump is encoded as the number of instructions that it skips.
        following = position + 1
        then = labels[instruction.then] - following if instruction.then else 0
        otherwise = labels[instruction.otherwise] - following if instruction.otherwise else 0
        program += _SOCK_FILTER.pack(instruction.opcode, then, otherwise, instruction.operand)
    return program


def disassemble(program: bytes) -> list[tuple[int, int]]:
    """Return the opcode and the operand of each instruction."""
    return [(opcode, operand) for opcode, _, _, operand in _SOCK_FILTER.iter_unpack(program)]


def attach(target: socket.socket, program: bytes) -> None:
    """Let a socket receive only the packets that the program accepts. See SO_ATTACH_FILTER in socket(7)."""
    buffer = ctypes.create_string_buffer(program, len(program))
    sock_fprog = struct.pack("HP", len(program) // INSTRUCTION_BYTES, ctypes.addressof(buffer))
    target.setsockopt(socket.SOL_SOCKET, _SO_ATTACH_FILTER, sock_fprog)
