"""The refusal of a token's name says how to keep that name."""

from types import SimpleNamespace

import pytest

from vswitchctl.errors import Conflict
from vswitchctl.intent.tokens.commands import TOKENS, AddTokenCommand
from vswitchctl.model.views.tokens import Role, StoredToken


def test_the_refusal_of_a_name_gives_the_command_that_frees_it():
    expired = StoredToken("old", "carol", Role.OPERATOR, digest="old", created=1, expires=2)
    wanted = StoredToken("new", "carol", Role.OPERATOR, digest="new", created=3)
    with pytest.raises(Conflict) as refusal:
        AddTokenCommand(wanted).build({TOKENS: SimpleNamespace(rows={"old": expired})})
    assert "vswitchctl token revoke carol" in refusal.value.remedy
