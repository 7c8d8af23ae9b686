"""Measure the web UI in Chromium: the login, a folder with many names, unsealing, and a failover."""

import argparse
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path
from statistics import median

from playwright.sync_api import Browser
from support.harness.clients.browser import API, Tab, running_chromium
from support.harness.clusters.ui_cluster import running_ui_cluster, unseal_together, wait_for_new_leader
from support.servers.server import running_dev

from benchmarks import results
from benchmarks.figures import Figure, report_figures

NAMES = 20_000
LOADS = 10
# Resolves at the first frame after an element appears. The page measures itself, so the driver adds no latency.
DEFINE_WAIT = """window.waitFor = (selector) => new Promise((resolve) => {
  const check = () => (document.querySelector(selector) ? resolve(performance.now()) : requestAnimationFrame(check));
  requestAnimationFrame(check);
});
window.usableAt = waitFor("#token");"""
FIRST_PAINT = """new Promise((resolve) => new PerformanceObserver((list) => resolve(list.getEntries()[0].startTime))
  .observe({ type: "paint", buffered: true }))"""
OPEN_FOLDER = """async () => {
  const start = performance.now();
  location.hash = "secret/many/";
  return (await waitFor("tbody tr:nth-child(200)")) - start;
}"""
SIZES = "performance.getEntries().filter((entry) => entry.decodedBodySize).map((entry) => entry.decodedBodySize)"


def measure_login(browser: Browser, address: str, loads: int) -> list[Figure]:
    page = browser.new_page()
    page.add_init_script(DEFINE_WAIT)
    baseline, painted, usable = [], [], []
    for _ in range(loads):
        page.goto(f"{address}/v1/sys/leader")
        baseline.append(page.evaluate(FIRST_PAINT))
        page.goto(f"{address}/ui/")
        usable.append(page.evaluate("usableAt"))
        painted.append(page.evaluate(FIRST_PAINT))
    page.wait_for_load_state("networkidle")
    sizes = page.evaluate(SIZES)
    page.close()
    return [
        ("login: requests", len(sizes), 10),
        ("login: size before compression (KB)", sum(sizes) / 1000, 60),
        ("login: first paint (ms)", median(painted), 350),
        ("login: first paint after that of a one-line page (ms)", median(painted) - median(baseline), 60),
        ("login: usable (ms)", median(usable), 600),
    ]


def measure_folder(browser: Browser, api: API, names: int, loads: int) -> list[Figure]:
    api.write_many([f"secret/metadata/many/service-{number:06}" for number in range(names)], max_versions=1)
    tab = Tab(browser.new_context(), api.address)
    tab.page.add_init_script(DEFINE_WAIT)
    tab.log_in(api.token)
    durations = []
    for _ in range(loads):
        tab.go("")
        durations.append(tab.page.evaluate(OPEN_FOLDER))
    tab.page.get_by_label("Filter", exact=True).fill(f"{names - 1:06}")
    tab.page.get_by_text("1 match", exact=True).wait_for()
    heap = tab.page.context.new_cdp_session(tab.page).send("Runtime.getHeapUsage")
    heap_bytes = heap["totalSize"] + heap.get("embedderHeapUsedSize", 0)
    return [
        ("folder: first page (ms)", median(durations), 600),
        ("folder: JavaScript and DOM heap after filtering all names (MB)", heap_bytes / 1e6, 200),
    ]


def measure_cluster(browser: Browser) -> list[Figure]:
    with tempfile.TemporaryDirectory() as folder, running_ui_cluster(Path(folder)) as cluster:
        leader = cluster.leader()
        watcher = Tab(browser.new_context(), cluster.standbys()[0].address)
        watcher.log_in(cluster.token, "sys/ha-status")
        watcher.expect_text("1 of 3 nodes can fail")
        start = time.monotonic()
        cluster.kill(leader)
        wait_for_new_leader(watcher, leader.name)
        failover_seconds = time.monotonic() - start
        cluster.start(leader)
        tabs = [Tab(browser.new_context(), leader.address) for _ in range(3)]
        for tab in tabs:
            tab.load()
            tab.expect_text("0 of 3 shares")
        start = time.monotonic()
        unseal_together(tabs, cluster.shares)
        return [
            ("unseal: three browsers, each waiting until all show the step (s)", time.monotonic() - start, 4),
            ("cluster page: new leader shown after the old one is killed (s)", failover_seconds, 6),
        ]


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="ui", description=__doc__)
    parser.add_argument("--names", type=int, default=NAMES, help="number of names in the folder, at least 200")
    parser.add_argument("--loads", type=int, default=LOADS, help="number of times that each page is loaded")
    parser.add_argument("--no-write", action="store_true", help="print only")
    options = parser.parse_args(arguments)
    machine = results.describe_machine()
    with running_dev() as server, running_chromium() as browser:
        figures = measure_login(browser, server.address, options.loads)
        figures += measure_folder(browser, API(server.address, server.token), options.names, options.loads)
        figures += measure_cluster(browser)
    method = (
        f"Headless Chromium and a dev server on one machine. Times are medians of {options.loads} loads without a "
        f"cache, and the folder has {options.names:,} names. Unsealing and failover are one run on three Raft nodes."
    )
    return report_figures("ui", "The web UI", method, machine, figures, write=not options.no_write)
