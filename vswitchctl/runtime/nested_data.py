"""Visit the values of decoded JSON or YAML, with memory that depends only on the depth of the data."""

from collections.abc import Iterator
from typing import Any, Final

Step = str | int

_CONTAINERS: Final = (dict, list, tuple)


def walk(data: Any, kind: type = object) -> Iterator[tuple[list[Step], Step, Any]]:
    """Yield the container's path, the key or index, and the value of each item of a type, at any depth.

    The path is one list that changes as the walk goes on, so copy it to keep it.
    """
    parents: list[Step] = []
    unfinished = [_items(data)] if isinstance(data, _CONTAINERS) else []
    while unfinished:
        for step, value in unfinished[-1]:
            if isinstance(value, kind):
                yield parents, step, value
            if isinstance(value, _CONTAINERS):
                parents.append(step)
                unfinished.append(_items(value))
                break
        else:
            unfinished.pop()
            del parents[-1:]


def _items(container: Any) -> Iterator[tuple[Step, Any]]:
    return iter(container.items()) if isinstance(container, dict) else enumerate(container)
