"""The editor and the History view, with the REST API and without a switch."""

from collections.abc import Callable

import pytest
from playwright.sync_api import Page, expect

from tests.support.api.served_api import document
from tests.support.api.served_tls import ServedTls
from tests.support.browser import rows, show
from tests.support.browser_editor import (
    button,
    changed_lines,
    check_view,
    downloaded_text,
    editor,
    preview,
    replace_text,
)
from vswitchctl.api.examples import EXAMPLES
from vswitchctl.model.views.acls import AclRuleView
from vswitchctl.model.views.tokens import Role

OpenUi = Callable[..., Page]

SMALL = """\
name: small
nodes:
  br0: {kind: bridge}  # <b>not bold</b>
acls:
  unused: [{direction: in, action: allow}]
"""


@pytest.fixture(autouse=True)
def small_topology(api: ServedTls) -> None:
    with api.client(api.secret(role=Role.OPERATOR)) as http:
        headers = {"content-type": "application/yaml"}
        http.put("/topologies/small?wait=20&file=s.yaml", content=SMALL, headers=headers).raise_for_status()


@pytest.mark.ci
def test_an_edit_outlives_a_visit_to_another_view(open_ui: OpenUi) -> None:
    page = open_ui("edit/small", role=Role.OPERATOR)
    expect(page.get_by_role("main")).to_contain_text("This text is regenerated")
    stored = downloaded_text(page)
    replace_text(page, stored + "# mine\n")
    show(page, "history")
    expect(editor(page)).to_have_count(0)
    show(page, "edit/small")
    assert downloaded_text(page) == stored + "# mine\n"
    page.on("dialog", lambda question: question.accept())
    button(page, "Discard the edits").click()
    expect(editor(page)).not_to_contain_text("# mine")
    assert downloaded_text(page) == stored
    for encoding in ("utf-8", "utf-16"):
        file = {"name": "site.yaml", "mimeType": "", "buffer": f"name: größe-{encoding}\n".encode(encoding)}
        page.locator("input[type=file]").set_input_files(file)
        expect(editor(page)).to_have_text(f"name: größe-{encoding}")


@pytest.mark.ci
def test_an_error_is_shown_at_its_line_and_a_note_does_not_prevent_a_plan(open_ui: OpenUi) -> None:
    page = open_ui("edit/small", role=Role.OPERATOR)
    findings = page.get_by_role("list", name="Errors and warnings").get_by_role("button")
    replace_text(page, SMALL.replace("bridge", "brigde"))
    findings.filter(has_text="error Line 3").click()
    expect(page.locator(".cm-activeLine .cm-lintRange-error").first).to_contain_text("br0")
    check_view(page, "editor-error")
    button(page, "Preview the changes").click()
    expect(page.get_by_role("dialog")).to_contain_text("The file has errors.")
    expect(button(page, "Apply")).to_have_count(0)
    button(page, "Cancel").click()
    replace_text(page, SMALL)
    expect(findings.filter(has_text="brigde")).to_have_count(0)
    note = findings.filter(has_text="note Line")
    expect(note).to_contain_text("unused")
    expect(note.locator(".bad, .warn")).to_have_count(0)
    expect(preview(page)).to_contain_text("<b>not bold</b>")


@pytest.mark.ci
def test_the_rule_form_changes_only_its_line(open_ui: OpenUi, api: ServedTls) -> None:
    place = {"topology": "small", "generation": 1, "acl": "unused"}
    api.service.rule_views = (AclRuleView(**EXAMPLES["AclRuleView"] | place),)
    page = open_ui("acl/small/unused", role=Role.OPERATOR)
    button(page, "Change rule 1 of ACL unused").click()
    page.get_by_role("dialog").get_by_label("Protocol").select_option("tcp")
    page.get_by_role("dialog").get_by_label("Ports").fill("80, 8000-8100")
    preview(page)
    expect(changed_lines(page, "removed")).to_have_text(["  - {direction: in, action: allow}"])
    added = "  - {direction: in, action: allow, protocol: tcp, ports: [80, 8000-8100]}"
    expect(changed_lines(page, "added")).to_have_text([added])
    with page.expect_request(lambda request: request.method == "PUT") as sent:
        button(page, "Apply").click()
    assert "edited=true" in sent.value.url


@pytest.mark.full
def test_keys_values_and_names_are_completed(open_ui: OpenUi) -> None:
    page = open_ui("history", role=Role.OPERATOR)
    with page.expect_request_finished(lambda request: request.url.endswith(":schema")):
        show(page, "edit/~new")
    for text, options in (
        ("name: a\nnetw", ["networks"]),
        ("nodes:\n  a: {kind: names", ["namespace"]),
        ("acls:\n  a:\n    - {direction: ", ["in", "out"]),
        ("acls:\n  a:\n    - direc", ["direction"]),
        ("networks: {web: {}, db: {}}\nnodes:\n  a: {kind: vm, interfaces: {x: {network: ", ["db", "web"]),
        ("nodes:\n  a:\n    kind: vm\n    interf", ["interfaces"]),
    ):
        replace_text(page, text)
        expect(page.locator(".workspace [role=status]")).to_contain_text("error")
        editor(page).press("Control+Space")
        expect(page.locator(".cm-completionLabel")).to_have_text(options)
    check_view(page, "editor-completion")
    page.get_by_role("option", name="interfaces").click()
    assert downloaded_text(page).endswith("    interfaces: ")


@pytest.mark.full
def test_a_viewer_follows_a_link_to_a_line_but_cannot_apply(open_ui: OpenUi) -> None:
    page = open_ui("edit/small?file=s.yaml&line=3", role=Role.VIEWER)
    expect(page.get_by_role("main")).to_contain_text("Only operators can read the applied file")
    expect(page.locator(".cm-activeLine")).to_contain_text("br0")
    button(page, "Preview the changes").click()
    expect(page.get_by_role("dialog")).to_contain_text("You need the operator role")
    expect(button(page, "Apply")).to_have_count(0)


@pytest.mark.ci
def test_a_destroyed_topology_is_in_the_history_and_can_be_restored(open_ui: OpenUi, api: ServedTls) -> None:
    with api.client(api.secret(role=Role.OPERATOR)) as http:
        http.put("/topologies/pair?wait=20", json=document()).raise_for_status()
        http.delete("/topologies/pair?wait=20").raise_for_status()
    page = open_ui("history", role=Role.OPERATOR)
    entry = rows(page, "History").filter(has_text="2 destroyed")
    expect(entry).to_contain_text("hv1")
    button(entry, "Restore…").click()
    button(page, "Roll back to generation 1").click()
    button(page, "Done").click()
    expect(rows(page, "History").filter(has_text="3 current")).to_contain_text("pair")
