"""Pages repeat no drawing for each item that arrives, and no request at the start."""

from playwright.sync_api import expect

# Each drawing of a page sets the title, which replaces the text node of that element.
COUNT_DRAWINGS = """() => {
  window.drawings = 0;
  const observer = new MutationObserver((records) => (drawings += records.length));
  observer.observe(document.querySelector("title"), { childList: true });
}"""


def test_folder_is_not_drawn_again_for_each_row(open_tab, api):
    mount = api.mount("kv-v2")
    api.write_many([f"{mount}/data/s{number}" for number in range(40)], data={"k": "v"})
    tab = open_tab(viewport={"width": 1280, "height": 3000})
    tab.log_in(api.token)  # a root token has no timer that redraws
    tab.page.evaluate(COUNT_DRAWINGS)
    tab.go(f"{mount}/")
    expect(tab.page.locator(".kv-version")).to_have_count(40)
    assert 0 < tab.page.evaluate("drawings") < 20


def test_long_scan_is_drawn_only_when_it_has_doubled(open_tab, api):
    tab = open_tab()
    tab.load()
    counts = tab.page.evaluate(
        """async () => {
          const { mount } = await import("/ui/render.js");
          const { startScan } = await import("/ui/components/scan.js");
          const { promise, resolve } = Promise.withResolvers();
          const step = async () => {
            await new Promise(queueMicrotask).then().then();  // lets the previous step be drawn
            return { items: Array(50).fill(0), next: "more" };
          };
          const scan = startScan({ step, pageSize: 1000, signal: new AbortController().signal });
          const counts = new Set();
          function view() {
            counts.add(scan.items.length);
            if (!scan.isBusy) resolve([...counts]);
          }
          mount(view, document.createElement("div"));
          return promise;
        }"""
    )
    assert counts == [0, 50, 100, 200, 400, 800, 1000]


def test_reload_loads_the_catalog_once(open_tab, api):
    tab = open_tab()
    tab.log_in(api.create_token('path "secret/*" { capabilities = ["list"] }'), "secret/")
    urls = []
    tab.page.on("request", lambda request: urls.append(request.url))
    tab.page.reload()
    tab.expect_title("secret")
    assert sum("sys/health" in url for url in urls) == sum("specs/openapi" in url for url in urls) == 1
