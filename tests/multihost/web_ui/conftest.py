"""The lab and the browser that the tests of the web UI share. Each test leaves the lab as it found it."""

from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser, Page

from tests.support.browser import lab_ui, open_page
from tests.support.lab.labs import Lab
from tests.support.lab.web_ui_site import SITE


@pytest.fixture(scope="package")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    file = tmp_path_factory.mktemp("site") / "site.yaml"
    file.write_text(SITE)
    with Lab(file).running() as lab:
        yield lab


@pytest.fixture(scope="package")
def site_link(site: Lab) -> Iterator[str]:
    with lab_ui(site.name) as link:
        yield link


@pytest.fixture
def page(browser: Browser, site_link: str) -> Iterator[Page]:
    with open_page(browser, site_link) as opened_page:
        yield opened_page
