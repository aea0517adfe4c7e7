"""`tests/compat/record.py` stores every kind of data that a release must keep readable."""

import json
import sys

from tests.support.commands import run
from tests.support.paths import ROOT
from tests.support.promises.interfaces import promises_to_record
from tests.support.promises.promise_list import read_promises
from tests.support.promises.releases import read_releases
from vswitchctl import __version__


def test_a_recorded_release_has_the_same_files_and_features_as_the_last_release(tmp_path):
    folder = tmp_path / "v9"
    run(sys.executable, "-m", "tests.compat.record", str(folder))
    assert read_releases(tmp_path) == {"v9": __version__}
    assert read_promises(tmp_path) == promises_to_record()
    released = ROOT / "tests/compat/0.2.0"
    assert {path.name for path in released.iterdir()} <= {path.name for path in folder.iterdir()}
    shop = json.loads((folder / "show-shop.json").read_text())
    assert shop["view"] == {"generation": 4}
    assert {"rack", "shop3", "joined"} <= shop["document"]["nodes"].keys()
    assert shop["document"]["networks"]["web"]["dhcp"]["domain"] == "shop.internal"
    assert "198.51.100.11" in json.dumps(shop["document"]["routers"]["edge"]["floating"])
    database = (folder / "state/intent.db").read_text()
    assert "/srv/site/shop.yaml" in database
    assert str(ROOT) not in database and "/tmp/" not in database
