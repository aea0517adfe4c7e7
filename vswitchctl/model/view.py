"""The base class of all API views."""

from __future__ import annotations

from typing import ClassVar

from pydantic import BaseModel, ConfigDict


class View(BaseModel):
    """An answer of the API.

    owner: the entity that it is of, made of its fields: the tenant that has it sees the view. '': none does.
    own_names: fields that name entities (of the section of that name), of which a tenant sees its own.

    pydantic builds the validator of a view when it is first used: most processes use few of them.
    """

    model_config = ConfigDict(frozen=True, defer_build=True)

    owner: ClassVar[str] = ""
    own_names: ClassVar[tuple[str, ...]] = ()
