"""Checks the problem documents with which the REST API reports errors."""

import httpx

from vswitchctl.model.views.common import Problem


def problem(answer: httpx.Response, status: int) -> Problem:
    assert answer.status_code == status, answer.text
    assert answer.headers["content-type"] == "application/problem+json"
    found = Problem.model_validate_json(answer.content)
    assert found.status == status
    return found


RULE = {"direction": "in", "action": "allow", "protocol": "tcp", "ports": [80], "from": "10.0.0.0/8"}
