"""Represent OpenFlow groups as bytes, so that they can be compared without parsing.

A value is the part of ofp_group_desc that follows its length, with the group ID set to zero (OpenFlow 1.5.1
section 7.3.5.10).
"""

from collections.abc import Mapping
from typing import Final

GroupValue = bytes
GroupTable = Mapping[int, GroupValue]
"""A mapping from each group ID to the encoded type, buckets and properties of the group."""

OUR_GROUPS: Final = range(0x76000000, 0x77000000)
"""The group IDs of vswitchctl, which begin with the same byte as its cookies.

Groups with other IDs belong to other programs.
"""
