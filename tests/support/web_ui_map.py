"""Helpers that read the map of the web UI, and check its geometry as the browser has rendered it."""

from urllib.parse import urlencode

from playwright.sync_api import Locator, Page

from tests.support.browser import show
from tests.support.waiting import until

FIND_OVERLAPS = """svg => {
  const boxes = selector => [...svg.querySelectorAll(selector)].map(element => {
    const { left, right, top, bottom } = element.getBoundingClientRect();
    return { element, name: element.parentNode.dataset.id, left, right, top, bottom };
  });
  const overlap = (a, b, margin) =>
    a.left + margin < b.right && b.left < a.right - margin &&
    a.top + margin < b.bottom && b.top < a.bottom - margin;
  const [labels, cards] = [boxes('[data-id] > text'), boxes('.map-card > rect')];
  const problems = new Set(labels.length ? [] : ['the map has no labels']);
  for (const path of svg.querySelectorAll('.map-wire')) {
    const [matrix, length] = [path.getScreenCTM(), path.getTotalLength()];
    for (let distance = 0; distance <= length; distance += 6) {
      const { x, y } = path.getPointAtLength(distance).matrixTransform(matrix);
      const point = { left: x, right: x, top: y, bottom: y };
      for (const label of labels)
        if (overlap(label, point, 0)) problems.add(`a line crosses the label of ${label.name}`);
      for (const card of cards)
        if (overlap(card, point, 2 * matrix.a)) problems.add(`a line crosses ${card.name}`);
    }
  }
  for (const list of [labels, cards, boxes('.map-frame > rect')]) {
    for (const a of list) for (const b of list) {
      if (a.name !== b.name && overlap(a, b, 0)) problems.add(`${a.name} overlaps ${b.name}`);
    }
  }
  for (const { element, name, right } of labels) {
    const shape = element.parentNode.querySelector('rect').getBoundingClientRect();
    if (right > shape.right) problems.add(`the label of ${name} is wider than its shape`);
  }
  return [...problems];
}"""


def find_overlaps(page: Page) -> list[str]:
    """Describe each label or card that a line crosses, and each pair of labels or cards that overlap."""
    page.evaluate("document.fonts.ready.then(() => new Promise(requestAnimationFrame))")
    problems: list[str] = page.locator("#map").evaluate(FIND_OVERLAPS)
    return problems


def item(page: Page, item_id: str) -> Locator:
    """Return the shape of an object, such as "host/hv1" or "node/site/web-1"."""
    return page.locator(f'#map [data-id="{item_id}"]')


def drawn(page: Page, selector: str, attribute: str = "id") -> set[str]:
    """Return the names of the matching objects. With the attribute "link", return the names of links."""
    elements = page.locator(f"#map [data-{attribute}]{selector}")
    ids = elements.evaluate_all(f"elements => elements.map(element => element.dataset.{attribute})")
    return {element_id.rpartition("/")[2] for element_id in ids}


def wait_until_drawn(page: Page, selector: str, objects: set[str], links: set[str]) -> None:
    """Wait until exactly these objects and these lines match the selector."""
    until(
        lambda: (drawn(page, selector), drawn(page, f".map-link{selector}", "link")) == (objects, links),
        f"{selector} matches exactly {objects | links}",
    )


def show_path(page: Page, source: str, destination: str, **packet: object) -> None:
    show(page, f"path?{urlencode({'from': source, 'to': destination, **packet})}")
