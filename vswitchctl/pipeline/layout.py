"""Encode OpenFlow flows quickly, by filling values into a precomputed `struct` format."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import groupby, repeat
from operator import itemgetter
from struct import Struct
from typing import Any, NamedTuple, cast

from vswitchctl.errors import InternalError
from vswitchctl.runtime.grouping import without_duplicates

__all__ = ["Column", "Layout", "Number", "Part", "Term", "Var", "joined", "number", "packed", "picker"]

Column = Sequence[int]
"""The values of one template variable, for each flow of a batch."""

_ALL_BITS = -1


@dataclass(frozen=True, slots=True)
class Var:
    """A named placeholder in a flow template, such as a port number that differs for each flow."""

    name: str


class Term(NamedTuple):
    """The bit shifts and the mask that position a variable's value within an encoded field.

    The formula is `((value >> right) << left) & mask`. If `right` is negative, the first shift goes left
    instead.
    """

    var: str
    left: int = 0
    right: int = 0
    mask: int = _ALL_BITS


@dataclass(frozen=True, slots=True)
class Number:
    """A placeholder for a big-endian integer of `size` bytes in a flow template.

    The integer is the bitwise OR of the constant `base` and the variables in `terms`. `limit` holds a mask of
    the allowed bits for each variable, so that variables cannot overlap.
    """

    size: int
    base: int
    terms: tuple[Term, ...]
    limit: tuple[tuple[str, int], ...]


Part = bytes | Number


def number(size: int, value: int | Var, *, shift: int = 0, limit: int, base: int = 0) -> tuple[Part, ...]:
    """Encode a constant or a template variable as `size` bytes, shifted left by `shift` bits.

    `limit` is the mask of allowed bits. Raises InternalError if a constant has a bit outside that mask.
    """
    if isinstance(value, Var):
        term = Term(value.name, left=shift)
        return (Number(size, base, terms=(term,), limit=((value.name, limit),)),)
    if value & ~limit:
        raise InternalError(f"value {value:#x} does not fit into the bit mask {limit:#x}")
    return ((base | (value << shift)).to_bytes(size, "big"),)


def joined(parts: Iterable[Part]) -> list[Part]:
    """Simplify the pieces of a flow template by concatenating adjacent byte strings."""
    merged: list[Part] = []
    for is_constant, group in groupby(parts, lambda part: isinstance(part, bytes)):
        run = list(group)
        if is_constant:
            merged.append(b"".join(cast("list[bytes]", run)))
        else:
            merged += run
    return merged


_FORMAT = {1: "B", 2: "H", 4: "I", 8: "Q"}


def _to_packable_sizes(parts: Sequence[Part]) -> Iterator[Part]:
    """Convert 6-byte and 16-byte integers to 8-byte integers, which `struct` can pack.

    A 6-byte integer is extended with the two bytes that precede it in the flow template. A 16-byte integer is
    split in half.
    """
    pending = b""  # These constant bytes are held back, because the next integer may take two of them.
    for part in parts:
        if isinstance(part, bytes):
            pending += part
            continue
        if part.size == 6:
            numbers = [_extend_with_prefix(part, prefix=pending[-2:])]
            pending = pending[:-2]
        elif part.size == 16:
            numbers = _split_in_half(part)
        else:
            numbers = [part]
        if pending:
            yield pending
        pending = b""
        yield from numbers
    if pending:
        yield pending


def _extend_with_prefix(item: Number, prefix: bytes) -> Number:
    """Turn a 6-byte integer into an 8-byte integer that begins with the two bytes of `prefix`."""
    base = (int.from_bytes(prefix, "big") << 48) | item.base
    return Number(8, base, item.terms, item.limit)


def _split_in_half(item: Number) -> list[Number]:
    """Return the upper and the lower 8 bytes of a 16-byte integer."""
    half_mask = (1 << 64) - 1
    # The upper half is `(value << left) >> 64`, written as one shift, which is negative if `left` exceeds 64.
    high_terms = tuple(Term(term.var, right=64 - term.left, mask=half_mask) for term in item.terms)
    low_terms = tuple(Term(term.var, left=term.left, mask=half_mask) for term in item.terms)
    return [
        Number(8, item.base >> 64, high_terms, item.limit),
        Number(8, item.base & half_mask, low_terms, item.limit),
    ]


def packed(parts: Sequence[Part]) -> tuple[Struct, list[Part]]:
    """Return a `Struct` for a flow template, together with the arguments for `Struct.pack`.

    Each argument is either constant bytes or a placeholder for an integer.
    """
    items = list(_to_packable_sizes(parts))
    formats = (f"{len(item)}s" if isinstance(item, bytes) else _FORMAT[item.size] for item in items)
    return Struct(">" + "".join(formats)), items


class Layout:
    """A fast encoder for a flow template, based on a precomputed `struct` format.

    `one()` encodes a single flow, and `many()` encodes a batch. Pass the values of the template variables in
    the order of `names`.
    """

    def __init__(self, parts: Sequence[Part], names: Sequence[str]) -> None:
        index = {name: position for position, name in enumerate(names)}
        self._struct, items = packed(parts)
        # For `many()`, each argument of `Struct.pack` is a constant or a function that returns a column.
        self._batch_arguments = [
            item if isinstance(item, bytes) else _build_column_function(item, index) for item in items
        ]

        # `one()` builds a tuple of the variables, the computed numbers and the constants, each only once.
        computed = {
            _identity(item): item
            for item in items
            if isinstance(item, Number) and not _is_plain_variable(item)
        }
        self._derived_functions = [_build_row_function(item, index) for item in computed.values()]
        self._constants: tuple[Any, ...] = without_duplicates(
            item for item in items if isinstance(item, bytes)
        )

        # For speed, work out in advance which element of that tuple each argument of `Struct.pack` uses.
        identities: list[object] = [*names, *computed, *self._constants]
        positions = {identity: position for position, identity in enumerate(identities)}
        self._pick = picker([positions[_identity(item)] for item in items])

    def one(self, values: tuple[int, ...]) -> bytes:
        if self._derived_functions:
            values += tuple([compute(values) for compute in self._derived_functions])
        return self._struct.pack(*self._pick(values + self._constants))

    def many(self, columns: Sequence[Column], rows: int) -> Iterator[bytes]:
        """Encode a batch of flows.

        `rows` is the number of flows. `columns` has one list of values for each template variable.
        """
        arguments = [
            repeat(item, rows) if isinstance(item, bytes) else item(columns) for item in self._batch_arguments
        ]
        return map(self._struct.pack, *arguments, strict=False) if arguments else repeat(b"", rows)


def picker(places: Sequence[int]) -> Callable[[tuple[Any, ...]], tuple[Any, ...]]:
    """Return a function like `itemgetter` that always returns a tuple, even for zero or one index."""
    if len(places) > 1:
        return itemgetter(*places)
    return lambda values: tuple(values[place] for place in places)


def _identity(item: Part) -> object:
    """Return a key that equal parts share: the constant bytes, the variable's name, or the formula."""
    if isinstance(item, bytes):
        return item
    if _is_plain_variable(item):
        return item.terms[0].var
    return item.base, item.terms


def _is_plain_variable(item: Number) -> bool:
    """Check whether an integer is the value of one variable, without a constant, a shift or a mask."""
    if item.base or len(item.terms) != 1:
        return False
    term = item.terms[0]
    return term.left == 0 and term.right == 0 and term.mask == _ALL_BITS


def _build_row_function(item: Number, index: dict[str, int]) -> Callable[[Sequence[int]], int]:
    """Return a function that computes an integer in a flow from the template's variable values."""
    base = item.base
    # Each term becomes a plain tuple, in which the variable's position replaces its name.
    terms = [(index[term.var], term.left, term.right, term.mask) for term in item.terms]
    # For speed, the common case of a single variable gets a function without a loop.
    if len(terms) == 1 and item.terms[0].right >= 0:
        variable_index, left, right, mask = terms[0]
        if right == 0 and mask == _ALL_BITS:
            return lambda values: base | (values[variable_index] << left)
        return lambda values: base | (((values[variable_index] >> right) << left) & mask)

    def compute(values: Sequence[int]) -> int:
        result = base
        for position, left, right, mask in terms:
            result |= _shift_and_mask(values[position], left, right, mask)
        return result

    return compute


def _shift_and_mask(value: int, left: int, right: int, mask: int) -> int:
    shifted = value >> right if right >= 0 else value << -right
    return (shifted << left) & mask


def _build_column_function(item: Number, index: dict[str, int]) -> Callable[[Sequence[Column]], Column]:
    """Return a function that computes the same integer as `_build_row_function` for a batch of flows."""
    base = item.base
    terms = [(index[term.var], term.left, term.right, term.mask) for term in item.terms]
    if _is_plain_variable(item):
        return itemgetter(index[item.terms[0].var])

    def compute(columns: Sequence[Column]) -> Column:
        # The first term creates the column, and each further term adds its bits to it.
        (position, left, right, mask), *other_terms = terms
        if right == 0 and mask == _ALL_BITS:
            result = [base | (value << left) for value in columns[position]]
        else:
            result = [base | _shift_and_mask(value, left, right, mask) for value in columns[position]]
        for position, left, right, mask in other_terms:
            result = [
                partial | _shift_and_mask(value, left, right, mask)
                for partial, value in zip(result, columns[position], strict=True)
            ]
        return result

    return compute
