"""A person who does a job in the web UI: finds controls by their visible labels, and has a limited number of clicks."""

import re
from collections.abc import Iterator
from contextlib import contextmanager

from playwright.sync_api import Locator, Page
from support.harness.clients.browser import API, Tab

_CLICKABLE_ROLES = ("link", "tab", "checkbox", "radio", "option", "menuitem")


class User:
    """Choosing an option counts as one click. Typing is free, because the Tab key reaches each field."""

    def __init__(self, tab: Tab, api: API) -> None:
        self.tab = tab
        self.api = api
        self.page: Page = tab.page
        self.clicks = 0

    def _find_scope(self) -> Locator:
        return self.page.locator("dialog, body:not(:has(dialog))")

    def click(self, name: str | re.Pattern[str], within: Locator | None = None) -> None:
        """Click the first control with this name: in `within`, in the open dialog, or anywhere on the page."""
        scope = within or self._find_scope()
        controls = scope.get_by_role("button", name=name, exact=True)
        for role in _CLICKABLE_ROLES:
            controls = controls.or_(scope.get_by_role(role, name=name, exact=True))
        controls.first.click()
        self.clicks += 1

    def find_field(self, label: str) -> Locator:
        scope = self._find_scope()
        labelled = scope.get_by_label(re.compile(f"^{re.escape(label)}(required)?$"))
        return scope.locator("input, textarea, select").and_(labelled)

    def type(self, label: str, text: str) -> None:
        self.find_field(label).fill(text)

    def choose(self, label: str, option: str) -> None:
        self.find_field(label).select_option(label=option)
        self.clicks += 1

    @contextmanager
    def clicking_at_most(self, clicks_max: int) -> Iterator[None]:
        start = self.clicks
        yield
        assert self.clicks - start <= clicks_max
