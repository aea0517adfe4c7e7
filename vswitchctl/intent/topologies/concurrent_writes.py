"""Refuse a write if another client has changed the topology since the caller read it.

The version check runs inside the transaction, and runs again on every retry.
"""

from vswitchctl.errors import Outdated


def refuse_outdated(name: str, expected: int | None, generation: int) -> None:
    """Raise Outdated if the topology is not at the `expected` generation. None accepts any generation.

    `generation` is the current generation, or 0 if the topology does not exist.
    """
    if expected in (None, generation):
        return
    if generation:
        message = (
            f"topology '{name}' changed in the meantime: the request expects generation {expected}, "
            f"but the topology is at generation {generation}"
        )
    else:
        message = (
            f"topology '{name}' does not exist, but the request expects generation {expected} of that "
            "topology"
        )
    raise Outdated(message, "run the plan again and review the changes")
