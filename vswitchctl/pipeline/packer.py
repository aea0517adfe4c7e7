"""Generate Python code at run time that quickly encodes a set of related OpenFlow flows.

Speed matters, because flows are encoded for every port, MAC address and IP address. The generated code uses
local variables and precomputed constants, and takes a third of the time of a generic encoder.
`collections.namedtuple` generates code in a similar way.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from struct import Struct
from typing import Any, NoReturn, cast

from vswitchctl.model.flow import Entry
from vswitchctl.pipeline.actions import size
from vswitchctl.pipeline.layout import Number, Part, packed

Refuse = Callable[[tuple[int, ...]], NoReturn]


def generate_packer(
    limits: Sequence[tuple[str, int]], halves: Sequence[tuple[Part, ...]], refuse: Refuse
) -> Callable[..., Iterator[Entry]]:
    """Generate a function that accepts the values of template variables and returns encoded flows.

    - `limits` lists each variable's name with a mask of the bits that must be 0.
    - `halves` has two byte templates per flow. The first contains the match, and the second the actions.
    - `refuse` is called to raise an error if a value is too large or the number of values is wrong.

    For one flow with one variable, the generated function resembles this, apart from the checks:

        def of(*row):
            (value0,) = row
            number1 = (value0 << 16)
            (half0, half1) = unpack(pack(bytes0, number1, bytes2, value0))
            return iter(((half0, half1),))

    `pack` encodes all halves as one byte string, and `unpack` cuts that string into the halves.
    """
    # Name the local variables of the generated function. Equal halves and constants share a name.
    half_names = {half: f"half{index}" for index, half in enumerate(dict.fromkeys(halves))}
    struct, items = packed([part for half in half_names for part in half])
    value_names = {name: f"value{index}" for index, (name, _) in enumerate(limits)}
    constant_names = {item: f"bytes{index}" for index, item in enumerate(items) if isinstance(item, bytes)}

    # Write the pieces of its source. Each item is one argument of `pack`.
    expressions = []
    for item in items:
        if isinstance(item, bytes):
            expressions.append(constant_names[item])
        else:
            expressions.append(_number_source(item, value_names))
    calculations, pack_arguments = _extract_calculations(expressions)
    checks = [f"{value_names[name]} & {forbidden_bits}" for name, forbidden_bits in limits if forbidden_bits]
    is_too_large = " or ".join(checks) if checks else "False"
    flows = _flows_source([half_names[half] for half in halves])
    source = f"""
def of(*row):
    if len(row) != {len(value_names)}:
        refuse(row)
    {_tuple_source(value_names.values())} = row
    if {is_too_large}:
        refuse(row)
    {calculations}
    {_tuple_source(half_names.values())} = unpack(pack({pack_arguments}))
    return iter({flows})
"""
    splitter = Struct("".join(f"{size(half)}s" for half in half_names))
    scope: dict[str, Any] = {name: item for item, name in constant_names.items()}
    scope |= {"pack": struct.pack, "unpack": splitter.unpack, "refuse": refuse}
    # The generated source is safe to execute, because only numbers and generated names are inserted.
    exec(source, scope)  # noqa: S102
    return cast("Callable[..., Iterator[Entry]]", scope.pop("of"))


def _extract_calculations(arguments: Sequence[str]) -> tuple[str, str]:
    """Give each calculation among the arguments a variable, so that a repeated one runs only once.

    Return the source of the assignments, and the source of the argument list that uses the variables.
    """
    variables = {text: f"number{index}" for index, text in enumerate(arguments) if _is_calculation(text)}
    assignments = "; ".join(f"{variable} = {text}" for text, variable in variables.items())
    argument_list = ", ".join(variables.get(text, text) for text in arguments)
    return assignments, argument_list


def _is_calculation(expression: str) -> bool:
    """Tell a calculation, such as '(value0 << 16)', from a plain name, which contains no spaces."""
    return " " in expression


def _flows_source(half_names: Sequence[str]) -> str:
    """Return the source of a tuple that has a pair of match and actions for each flow."""
    matches = half_names[::2]
    actions = half_names[1::2]
    return _tuple_source(_tuple_source(pair) for pair in zip(matches, actions, strict=True))


def _tuple_source(texts: Iterable[str]) -> str:
    elements = "".join(f"{text}, " for text in texts)
    return f"({elements})"


def _number_source(number: Number, value_names: dict[str, str]) -> str:
    """Return the expression that computes a number from the variables, such as '4096 | (value0 << 16)'."""
    terms = [str(number.base)] if number.base else []
    for name, left, right, mask in number.terms:
        text = value_names[name]
        if right > 0:
            text = f"({text} >> {right})"
        elif right < 0:
            text = f"({text} << {-right})"
        if left:
            text = f"({text} << {left})"
        if mask != -1:  # The mask -1 keeps all bits.
            text = f"({text} & {mask})"
        terms.append(text)
    return " | ".join(terms)
