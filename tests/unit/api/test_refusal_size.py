"""A refusal stays small, however much is wrong with the request."""

from collections.abc import Iterator

import httpx
import pytest
from pydantic import ValidationError

from tests.support.api.served_tls import served_tls
from vswitchctl.cluster.daemons.api_errors import error_from_problem
from vswitchctl.model.views.common import Problem, RequestBody
from vswitchctl.model.views.ping import PingRequest
from vswitchctl.model.views.topology_file import FileEdit, FileEdits
from vswitchctl.model.views.trace import SwitchCommand, SwitchCommands
from vswitchctl.model.views.vms import EvacuationRequest

MANY = 5000
LONG = "x" * 500_000
SMALL = 100_000


@pytest.fixture(scope="module")
def http() -> Iterator[httpx.Client]:
    with served_tls() as api, api.root() as client:
        yield client


def test_a_long_list_of_errors_ends_with_the_number_of_the_others(http: httpx.Client) -> None:
    reply = http.put("/topologies/t/networks/n/addresses/vm", json={"addresses": [0] * MANY})
    assert reply.status_code == 422
    assert len(reply.content) < SMALL
    *listed, last = reply.json()["findings"]
    assert listed[0]["path"] == "body.addresses.0"
    (omitted,) = (int(word) for word in last["message"].replace(",", "").split() if word.isdecimal())
    assert len(listed) + omitted >= MANY


@pytest.mark.parametrize(
    ("path", "body"),
    [("/pings", {"pairs": [{}] * MANY}), ("/pings", {LONG: 1}), ("/trace", {"source": LONG})],
)
def test_a_refusal_does_not_grow_with_the_request(http: httpx.Client, path: str, body: object) -> None:
    reply = http.post(path, json=body)
    assert reply.is_client_error
    assert len(reply.content) < SMALL


@pytest.mark.parametrize(
    ("model", "field"),
    [
        (PingRequest, "pairs"),
        (SwitchCommands, "commands"),
        (SwitchCommand, "arguments"),
        (FileEdits, "edits"),
        (FileEdit, "path"),
        (EvacuationRequest, "to"),
        (EvacuationRequest, "leave"),
    ],
)
def test_validation_ends_at_the_first_wrong_item(model: type[RequestBody], field: str) -> None:
    """Each error takes over a kilobyte of memory, and `max_length` counts only the valid items."""
    with pytest.raises(ValidationError) as caught:
        model.model_validate({field: [{}] * MANY})
    assert caught.value.error_count() < 10


def test_the_refusal_says_that_the_check_stopped_and_lists_the_first_errors(http: httpx.Client) -> None:
    reply = http.post("/topologies:plan", json={"topology": {"name": "t", "links": [{}] * 20_000}})
    assert reply.status_code == 422
    notice, first, *_ = reply.json()["findings"]
    assert notice["message"] == "the check stopped at the limit of 10,000 errors"
    assert first == {"path": "body.topology.links.0.ends", "message": "Field required"}


def test_a_client_reads_the_shortened_refusal_of_a_file(http: httpx.Client) -> None:
    text = "name: t\n" + "description: x\n" * 1000
    reply = http.post("/topologies:plan", content=text, headers={"Content-Type": "application/yaml"})
    assert len(reply.content) < SMALL
    error = error_from_problem(Problem.model_validate_json(reply.content))
    assert "further errors" in str(error)
