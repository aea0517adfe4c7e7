"""A plan says beforehand that deleting a tenant costs its tokens."""

import copy

from tests.support.api.served_api import topology
from tests.support.api.served_tls import tls_api

api = tls_api


def test_a_plan_warns_only_about_deleted_tenants_that_have_tokens(api):
    before = topology()
    after = copy.deepcopy(before)
    before["tenants"] |= {"blue": {}, "green": {}}
    for tenant in ("red", "pair/blue", "other/green"):
        api.secret(tenant=tenant)
    with api.root() as http:
        http.put("/topologies/pair", json={"topology": before}, params={"wait": 10}).raise_for_status()

        def warned(path, **request):
            warnings = http.post(path, **request).raise_for_status().json()["warnings"]
            return [text.split("'")[1] for text in warnings if "revokes its API tokens" in text]

        assert warned("/topologies:plan", json={"topology": before}) == []
        assert warned("/topologies:plan", json={"topology": after}) == ["blue"]
        assert warned("/topologies/pair:plan-destroy") == ["blue", "red"]
