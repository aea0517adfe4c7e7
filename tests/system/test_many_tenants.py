"""One assertion isolates more tenants than there may be assertions for their pairs."""

import json

from tests.support.samples.hosting import ISOLATED, hosting, server


def test_200_tenants_apply_with_one_assertion_that_refuses_a_shared_router(stack, tmp_path):
    site = hosting(200) | {"expect": ISOLATED}
    site["nodes"]["up"] = server("site", "wan", "203.0.112.1/23")
    file = tmp_path / "hosting.json"
    file.write_text(json.dumps(site, indent=1))
    stack.apply(file)
    site["routers"]["t7"] |= {"networks": ["t7", "t150"], "connects": "t150"}
    del site["routers"]["t150"]
    file.write_text(json.dumps(site, indent=1))
    refused = stack.call("apply", str(file), "--yes")
    assert refused.returncode == 1
    assert "tenant 't7' reaches tenant 't150'" in refused.stderr
    assert f"router 't7' forwards it ({file}:" in refused.stderr
