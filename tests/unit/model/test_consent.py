"""Every warning code has a class, and consent covers only what it names."""

import ast
from collections.abc import Iterator
from importlib import import_module

import pytest

from tests.support.paths import ROOT
from vswitchctl.changes.feature_hooks import PlanHooks
from vswitchctl.changes.harms.kinds import CORE_HARMS
from vswitchctl.errors import ConsentRequired, UserError
from vswitchctl.feature import load_hooks
from vswitchctl.model import warning_kinds
from vswitchctl.model.consent import ASKED_FOR, HARMLESS, NEEDS_CONSENT, Consent, exact_values
from vswitchctl.model.views.warnings import SITE_CODES, WarningView

PASSED_ON = {
    "vswitchctl.changes.change_findings": "code",
    "vswitchctl.diagnostics.doctor.site_warnings": "finding.code",
}
"""These modules make a warning from the code of a caller, or of a check of `doctor`."""


def code_arguments(source: str) -> Iterator[ast.expr]:
    for call in ast.walk(ast.parse(source)):
        if not isinstance(call, ast.Call):
            continue
        function = ast.unparse(call.args[0] if ast.unparse(call.func) == "partial" else call.func)
        if function == "WarningView":
            yield from (keyword.value for keyword in call.keywords if keyword.arg == "code")
        elif function == "_as_warnings":
            yield call.args[1]


def written_codes() -> set[str]:
    """Return the code of each warning that the source creates."""
    codes = set()
    for file in (ROOT / "vswitchctl").rglob("*.py"):
        source = file.read_text()
        module = ".".join(file.relative_to(ROOT).with_suffix("").parts)
        for argument in code_arguments(source) if "WarningView" in source else ():
            if isinstance(argument, ast.Constant):
                codes.add(argument.value)
            elif ast.unparse(argument) != PASSED_ON.get(module):
                codes.add(getattr(import_module(module), ast.unparse(argument)))
    return codes


def test_every_warning_code_has_exactly_one_class() -> None:
    ranked = set().union(*warning_kinds._RANKS)
    codes = written_codes() | ranked | SITE_CODES | warning_kinds.NOTE_CODES
    classed = [*ASKED_FOR, *HARMLESS, *NEEDS_CONSENT]
    assert not codes.difference(classed), "give these codes a class in vswitchctl/model/consent.py"
    assert sorted(classed) == sorted(codes)


def test_each_code_that_needs_consent_is_looked_for_in_every_write() -> None:
    harms = [*CORE_HARMS, *(harm for hooks in load_hooks(PlanHooks).values() for harm in hooks.harms)]
    assert sorted(harm.code for harm in harms) == sorted(NEEDS_CONSENT)


def harm(code: str, digest: str) -> WarningView:
    return WarningView(code=code, message=f"harm {digest}", consent=f"{code}:{digest}")


def test_a_code_accepts_only_its_own_harm() -> None:
    cut = harm("lan-cut-off", "a1")
    renumbered = harm("vm-renumbered", "b2")
    with pytest.raises(ConsentRequired) as refusal:
        Consent(["lan-cut-off"]).require([cut, renumbered, WarningView(code="pending", message="waits")])
    assert refusal.value.harms == (renumbered,)
    assert "add --accept vm-renumbered," in refusal.value.remedy


def test_the_values_of_a_plan_accept_no_further_object() -> None:
    planned = [harm("vm-renumbered", "a1"), harm("vm-renumbered", "b2")]
    consent = Consent(exact_values(planned))
    consent.require(planned)
    later = harm("vm-renumbered", "c3")
    with pytest.raises(ConsentRequired) as refusal:
        consent.require([*planned, later])
    assert refusal.value.harms == (later,)


@pytest.mark.parametrize("value", ["lan-cutoff", "audit-mode", "all", ""])
def test_a_code_that_needs_no_consent_is_refused(value: str) -> None:
    with pytest.raises(UserError, match=r"choose from: .*lan-cut-off"):
        Consent([value])
