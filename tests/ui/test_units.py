"""Run each exported function of `unit/*.js` inside the page."""

import re
from pathlib import Path

import pytest

FILES = sorted(Path(__file__).with_name("unit").glob("*.js"))
CASES = [
    (path, name)
    for path in FILES
    for name in re.findall(r"^export (?:async )?function (\w+)", path.read_text(), re.MULTILINE)
]
RUN = """async ([url, name]) => (await import(url))[name]((actual, expected) => {
  const [left, right] = [actual, expected].map((value) => JSON.stringify(value));
  if (left !== right) throw new Error(`${left} is not ${right}`);
})"""


@pytest.mark.parametrize(("path", "name"), CASES, ids=[name for _, name in CASES])
def test_javascript_unit_test_passes(tab, path, name):
    url = f"/unit/{path.name}"
    tab.page.route(f"**{url}", lambda route: route.fulfill(path=path, content_type="text/javascript"))
    try:
        tab.page.evaluate(RUN, [url, name])
    finally:
        tab.page.unroute(f"**{url}")
