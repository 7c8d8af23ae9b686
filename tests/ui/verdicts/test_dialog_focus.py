"""A dialog opens at its top, and Enter in it does no harm."""

from playwright.sync_api import expect

CONFIRM = """async (name) => {
  const [{ confirmAction }, { h }] = await Promise.all([import("/ui/components/dialog.js"), import("/ui/render.js")]);
  const text = [h("p", null, "Would be denied"), Array.from({ length: 60 }, () => h("p", null, "A request"))];
  window.hasRun = false;
  confirmAction({ title: "Save?", text, action: "Save", name, run: () => (window.hasRun = true) });
}"""


def test_long_confirmation_opens_at_its_warning_and_enter_cancels_it(tab):
    tab.page.evaluate(CONFIRM, None)
    expect(tab.page.get_by_role("button", name="Cancel")).to_be_focused()
    expect(tab.page.get_by_text("Would be denied")).to_be_in_viewport()
    tab.page.keyboard.press("Enter")
    expect(tab.page.get_by_role("dialog")).to_have_count(0)
    assert not tab.page.evaluate("window.hasRun")


def test_long_confirmation_with_a_typed_name_opens_at_its_warning(tab):
    tab.page.evaluate(CONFIRM, "name")
    expect(tab.page.get_by_label("to confirm")).to_be_focused()
    assert tab.page.get_by_role("dialog").evaluate("(dialog) => dialog.scrollTop") == 0


def test_incomplete_form_opens_with_the_focus_on_its_first_control(tab):
    tab.go("sys/audit")
    tab.click("Enable a device")
    expect(tab.page.get_by_role("dialog").get_by_label("Type")).to_be_focused()
