"""Derives link costs from the costs, weights or link speeds in an imported graph."""

import math
from collections.abc import Sequence
from typing import Any, Final

from vswitchctl.topology.formats.graph_import.notes import Notes
from vswitchctl.topology.loading.marked_data import MarkedDict

MAX_LINK_COST: Final = 65535
"""Maximum cost of a link."""

WEIGHT_ATTRIBUTES: Final = ("cost", "weight", "metric")
"""The attributes that may hold a link's weight, in order of preference.

The import reads the same attribute for all links.
"""

_SPEED_ATTRIBUTE: Final = "linkspeedraw"
"""In Internet Topology Zoo files, this attribute holds the link speed in bits per second."""


def weights(edges: Sequence[MarkedDict], notes: Notes) -> list[float]:
    """Return a weight for each link, from which the link's cost is calculated.

    Use the graph's weight attributes if there are any. Otherwise, derive the weights from the link speeds if
    every link has a speed. As a last resort, give every link the weight 1.
    """
    lowered = [{key.lower(): value for key, value in edge.items()} for edge in edges]
    for key in WEIGHT_ATTRIBUTES:
        if any(key in edge for edge in lowered):
            return [_parse_weight(edge.get(key, 1), notes) for edge in lowered]
    speeds = [_parse_positive_number(edge.get(_SPEED_ATTRIBUTE)) for edge in lowered]
    if not speeds or not all(speeds):
        return [1.0] * len(edges)
    fastest = max(speeds)
    notes.add(
        "calculated the cost of 1 link from the link speed",
        "calculated the cost of {count} links from the link speed",
        sum(speed < fastest for speed in speeds),
    )
    return [fastest / speed for speed in speeds]


def _parse_weight(value: Any, notes: Notes) -> float:
    weight = _parse_positive_number(value)
    if not weight:
        notes.add(
            "ignored 1 link weight, because a weight must be a number greater than 0",
            "ignored {count} link weights, because a weight must be a number greater than 0",
        )
    return weight or 1.0


def _parse_positive_number(value: Any) -> float:
    """Convert the value to a finite positive number, or return 0 if that is not possible."""
    try:
        number = float(value)
    except TypeError, ValueError, OverflowError:
        return 0.0
    return number if math.isfinite(number) and number > 0 else 0.0


def scale_to_integer_costs(weights: Sequence[float], notes: Notes) -> list[int]:
    """Scale the weights to integer costs from 1 to MAX_LINK_COST, roughly preserving their ratios."""
    lightest = min(weights, default=1.0)
    heaviest = max(weights, default=1.0)
    factor = 1.0
    if lightest == heaviest:
        is_valid_cost = _are_all_integers([lightest], 1) and lightest <= MAX_LINK_COST
        common_cost = round(lightest) if is_valid_cost else 1
        return [common_cost] * len(weights)
    if heaviest > MAX_LINK_COST:
        factor = MAX_LINK_COST / heaviest
    else:
        # Multiply fractional weights by a power of ten before rounding them to integer costs.
        # Stop scaling when the smallest weight reaches 10, which limits the rounding error to 5%.
        while (
            not _are_all_integers(weights, factor)
            and lightest * factor < 10
            and heaviest * factor * 10 <= MAX_LINK_COST
        ):
            factor *= 10
    if not _are_all_integers(weights, 1) or factor != 1:
        notes.add(
            (
                f"converted 1 link weight to an integer cost: the weight was multiplied by {factor:.3g} and "
                "rounded"
            ),
            (
                f"converted {{count}} link weights to integer costs: each weight was multiplied by "
                f"{factor:.3g} and rounded"
            ),
            len(weights),
        )
    return [max(1, round(weight * factor)) for weight in weights]


def _are_all_integers(weights: Sequence[float], factor: float) -> bool:
    return all(math.isclose(weight * factor, round(weight * factor), rel_tol=1e-9) for weight in weights)
