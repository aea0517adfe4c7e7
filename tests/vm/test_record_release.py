"""`tests/compat/record.py` stores every kind of data that a release must keep readable."""

import json
import sys

from tests.support.commands import run
from tests.support.paths import ROOT


def test_a_recorded_release_has_the_same_files_and_features_as_the_last_release(tmp_path):
    run(sys.executable, "-m", "tests.compat.record", str(tmp_path))
    released = ROOT / "tests/compat/a81ca25"
    assert {path.name for path in released.iterdir()} <= {path.name for path in tmp_path.iterdir()}
    shop = json.loads((tmp_path / "show-shop.json").read_text())
    assert shop["view"] == {"generation": 4}
    assert {"rack", "shop3", "joined"} <= shop["document"]["nodes"].keys()
    assert shop["document"]["networks"]["web"]["dhcp"]["domain"] == "shop.internal"
    assert "198.51.100.11" in json.dumps(shop["document"]["routers"]["edge"]["floating"])
    database = (tmp_path / "state/intent.db").read_text()
    assert "/srv/site/shop.yaml" in database
    assert str(ROOT) not in database and "/tmp/" not in database
