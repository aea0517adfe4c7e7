"""A pytest plugin that puts each test into one tier.

The marker of a test (`quick`, `default` or `full`) names the smallest tier that includes the test.
`--tier` selects a tier together with the tiers before it. CONTRIBUTING.md says what belongs in each tier.
"""

import pytest

from scripts.runner.units import QUICK_FOLDERS, TIERS


def pytest_addoption(parser):
    parser.addoption("--tier", choices=TIERS, default="full", help="Run this tier and the tiers before it.")


def declared_tier(item):
    """Return the tier that a marker names. The marker of a test overrides the marker of its file."""
    return next((marker.name for marker in item.iter_markers() if marker.name in TIERS), None)


def folder_tier(item):
    folders = item.path.relative_to(item.config.rootpath).parent.parts
    return "quick" if set(folders) & set(QUICK_FOLDERS) else "full"


@pytest.hookimpl(tryfirst=True)  # `-m` must see the markers that are added here.
def pytest_collection_modifyitems(config, items):
    selected, deselected = [], []
    for item in items:
        tier = declared_tier(item)
        if tier is None:
            tier = folder_tier(item)
            item.add_marker(tier)
        if tier == "quick" and folder_tier(item) != "quick":
            raise pytest.UsageError(f"{item.nodeid} is in a folder that the quick tier does not search.")
        if tier != "full" and item.get_closest_marker("alone"):
            raise pytest.UsageError(
                f"{item.nodeid} is in the {tier} tier, but has the marker `alone`. "
                "A test that measures a rate or a time belongs in the full tier: add @pytest.mark.full."
            )
        is_selected = TIERS.index(tier) <= TIERS.index(config.option.tier)
        (selected if is_selected else deselected).append(item)
    config.hook.pytest_deselected(items=deselected)
    items[:] = selected
