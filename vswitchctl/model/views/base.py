"""The base class of all API views."""

from __future__ import annotations

from typing import ClassVar

from pydantic import BaseModel, ConfigDict


class View(BaseModel):
    """A response of the API.

    `owner` is a template that is filled with the view's fields, and names the entity that the view describes.
    The tenant that owns this entity can see the view. If `owner` is empty, no tenant can see the view.

    `own_names` lists the fields that contain entity names. Each such field is named after the section of its
    entities. In these fields, a tenant sees only its own entities.

    pydantic builds the validator of a view on first use, because most processes use only a few views.
    """

    model_config = ConfigDict(frozen=True, defer_build=True)

    owner: ClassVar[str] = ""
    own_names: ClassVar[tuple[str, ...]] = ()
