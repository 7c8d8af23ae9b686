"""The generated pages of all built-in engines and auth methods: their labels, their actions, and very long lists."""

import re

import pytest
from playwright.sync_api import expect
from support.harness.clients.browser import is_full_run, limit_cases, unique
from support.samples.ui.items import ITEMS

from strongroom_node.auth import registry as auth_registry
from strongroom_node.engines import registry as engine_registry

KINDS = [
    *(name for name in engine_registry.BUILTIN if name not in {"kv", "cubbyhole"}),  # these have no generated pages
    *(f"auth/{name}" for name in auth_registry.BUILTIN),
]
MOUNTS = [f"{kind}/" for kind in (*KINDS, "identity", "auth/token", "sys")]
POOR_LABEL = re.compile(r"[{_]|^Submit$|^Run$|^Done\.?$|more options$|[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
# A built-in item's name and a breadcrumb's path are shown as the CLI must spell them.
API_SPELLING = re.compile(r"\ballow_all$|^transit/wrapping_key$")
# The titles, buttons and field labels of a mount's pages, without drawing them, which takes much longer.
LIST_LABELS = """async (mount) => {
  const { describeMount, listRelated, listTopLevel } = await import("/ui/openapi.js");
  const { formatButton, formatTitle } = await import("/ui/pages/generic/titles.js");
  const { formatLabel } = await import("/ui/format.js");
  const { SYSTEM_TOOLS } = await import("/ui/pages/registry.js");
  const endpoints = describeMount(await (await import("/ui/catalog.js")).loadDocument(mount), mount)
    .filter(({ template }) => mount !== "sys/" || SYSTEM_TOOLS.test(template));
  const related = endpoints.filter(({ type }) => type === "item").flatMap((item) => listRelated(item, endpoints));
  return [...listTopLevel(endpoints), ...related.map(({ endpoint }) => endpoint)].flatMap((endpoint) => [
    formatTitle(endpoint, mount),
    ...(endpoint.type === "action" ? [formatButton(endpoint)] : []),
    ...Object.keys(endpoint.topics ?? {}),
    ...endpoint.responseFields.map(({ label, name }) => label ?? formatLabel(name)),
  ].map((label) => [endpoint.template, label]));
}"""
# Open every page that links lead to from the overviews, with all topics open. This sends no form.
CRAWL = """async ([mounts, namespace]) => {
  const { formatRoute, parseRoute } = await import("/ui/router.js");
  const pause = () => new Promise((resolve) => setTimeout(resolve));
  const routes = new Set(mounts.map((path) => formatRoute(path, { namespace, view: "all" })));
  const pages = {};
  for (const route of routes) {
    history.replaceState(null, "", route);
    dispatchEvent(new Event("hashchange"));
    do await pause(); while (!document.querySelector("main[aria-busy=false]"));
    const main = document.querySelector("main");
    const select = (selector) => [...main.querySelectorAll(selector)];
    for (const topic of select("form details")) Object.assign(topic, { open: true }).dispatchEvent(new Event("toggle"));
    await null;
    const read = (selector) => select(selector).map((element) => element.textContent.trim());
    pages[decodeURIComponent(route)] = {
      labels: [
        ...read("h1, h2, th, label, strong, summary, .button, .crumbs, .entry, dt > span"),
        ...select("[aria-label]").map((element) => element.ariaLabel),
      ],
      cards: read(".card strong, .card h2"),
      buttons: read(".button"),
      submits: read("[type=submit]"),
      failure: read(".empty h2").find((title) => /denied|failed|No such path|Nothing is mounted/.test(title)),
    };
    for (const { hash } of select("a")) if (parseRoute(hash).query.view === "all") routes.add(hash);
  }
  return pages;
}"""


@pytest.fixture(scope="module")
def namespace(job_api):
    """A namespace with a mount of every type, and an item in each that needs no external system."""
    name = unique("generated")
    job_api.write(f"sys/namespaces/{name}")
    for kind in KINDS:
        path = f"sys/{kind}" if kind.startswith("auth/") else f"sys/mounts/{kind}"
        job_api.write(f"{name}/{path}", type=kind.removeprefix("auth/"))
    for kind, (list_path, values) in ITEMS.items():
        job_api.write(f"{name}/{kind}/{list_path}/app", **values)
    job_api.write(f"{name}/pki/root/generate/internal", common_name="Root", key_type="ec")  # it has only a UUID
    job_api.write(f"{name}/identity/mfa/method/totp", issuer="Example")
    return name


def crawl(user, namespace):
    """Visit the pages of two mounts, or of all for `make full AREA=ui`."""
    user.tab.allow("status of 400")  # settings that are missing, and a check of the environment
    pages = user.page.evaluate(CRAWL, [MOUNTS if is_full_run() else ["ssh/", "auth/token/"], namespace])
    assert not {route: page["failure"] for route, page in pages.items() if page["failure"]}
    return pages


def test_titles_and_labels_are_human_readable_on_every_generated_page(user, namespace):
    user.tab.go(f"?namespace={namespace}")
    for mount in MOUNTS:
        labels = user.page.evaluate(LIST_LABELS, mount)
        assert labels
        assert not [(path, label) for path, label in labels if POOR_LABEL.search(label)]
    pages = crawl(user, namespace)
    assert f"#ssh/roles/app?namespace={namespace}&view=all&edit=true" in pages
    labels = {(route, label) for route, page in pages.items() for label in page["labels"]}
    assert not {(route, label) for route, label in labels if POOR_LABEL.search(API_SPELLING.sub("", label))}
    assert not {route: page["cards"] for route, page in pages.items() if len({*page["cards"]}) < len(page["cards"])}


@pytest.mark.parametrize("capabilities", ['"list"', '"list", "read"'])
def test_token_without_write_access_is_offered_no_denied_action(open_user, job_api, namespace, capabilities):
    token = job_api.create_token(f'path "{namespace}/*" {{ capabilities = [{capabilities}] }}')
    pages = crawl(open_user(token), namespace)  # a denied request is a console error, which fails the test
    assert f"#ssh/roles/?namespace={namespace}&view=all" in pages
    writes = re.compile("Create|Edit|Delete|Configure$|Rotate|Sign|Issue")
    assert not {(route, text) for route, page in pages.items() for text in page["buttons"] if writes.match(text)}
    # Only forms that send a read remain, such as that of dynamic credentials.
    allowed = (
        {"Read", "Generate", "Look up", "List", "Rebuild", "Export", "Back up"} if "read" in capabilities else set()
    )
    assert {text for page in pages.values() for text in page["submits"]} <= allowed


def list_actions(user, route):
    user.tab.go(f"{route}?view=all")
    return set(user.page.locator("main :is(.button, .card strong)").all_inner_texts())


TRANSIT_ACTIONS = {
    "Encrypt": ("POST", "encrypt/{}", {"plaintext": "YQ=="}),
    "Generate a data key": ("POST", "datakey/wrapped/{}", {}),
    "Sign": ("POST", "sign/{}", {"input": "YQ=="}),
    "Generate an HMAC": ("POST", "hmac/{}", {"input": "YQ=="}),
    "Export": ("GET", "export/hmac-key/{}", None),
    "Back up": ("GET", "backup/{}", None),
    "Rotate": ("POST", "keys/{}/rotate", {}),
    "Trim old versions": ("POST", "keys/{}/trim", {"min_available_version": 1}),
    "Delete": ("DELETE", "keys/{}", None),
}


def test_item_offers_exactly_the_actions_that_its_type_supports(user, job_api):
    transit, ssh = job_api.mount("transit"), job_api.mount("ssh")
    permissive = {"exportable": True, "allow_plaintext_backup": True, "deletion_allowed": True}
    keys = {"aes256-gcm96": {}, "ed25519": permissive, "ecdsa-p256": {"min_encryption_version": 1}, "aes128-gcm96": {}}
    for kind, config in keys.items():
        job_api.write(f"{transit}/keys/{kind}", type=kind)
        job_api.write(f"{transit}/keys/{kind}/config", **config)
    job_api.send("DELETE", f"{transit}/keys/aes128-gcm96/soft-delete")
    for kind in keys:
        offered = list_actions(user, f"{transit}/keys/{kind}")
        for title, (method, path, body) in TRANSIT_ACTIONS.items():
            status, response = job_api.send(method, f"{transit}/{path.format(kind)}", body)
            assert (title in offered) == (status < 300), (kind, title, response)

    job_api.write(f"{ssh}/roles/ca", key_type="ca", allow_user_certificates=True)
    job_api.write(f"{ssh}/roles/otp", key_type="otp", default_user="deploy")
    titles = {"Sign an SSH key", "Generate a one-time password"}
    assert list_actions(user, f"{ssh}/roles/ca") & titles == {"Sign an SSH key"}
    assert list_actions(user, f"{ssh}/roles/otp") & titles == {"Generate a one-time password"}
    assert not list_actions(user, f"{transit}/") & TRANSIT_ACTIONS.keys()


def test_built_in_item_offers_only_the_changes_that_the_server_accepts(user, job_api):
    for item in ("assignment/allow_all", "key/default", "provider/default"):
        path = f"identity/oidc/{item}"
        offered = list_actions(user, path)
        for title, method in {"Edit": "POST", "Delete": "DELETE"}.items():
            assert (title in offered) == (job_api.send(method, path, {})[0] < 300), (item, title)


def test_picker_and_lists_find_one_of_many_entities_and_certificates(user, job_api):
    count, name, main = 10_000 if is_full_run() else 120, unique("crowded"), user.page.locator("main")
    job_api.write(f"sys/namespaces/{name}")
    job_api.write_many([f"{name}/identity/entity/name/person-{number}" for number in range(count)])
    job_api.write(f"{name}/sys/mounts/pki", type="pki")
    job_api.write(f"{name}/pki/root/generate/internal", common_name="Root", key_type="ec")
    job_api.write(f"{name}/pki/roles/web", allow_any_name=True, key_type="ec", ttl="1h")
    job_api.write_many([f"{name}/pki/issue/web"] * count, common_name="shop.example.com")
    last, query = f"person-{count - 1}", f"?namespace={name}&view=all"

    user.tab.go(f"identity/group{query}")
    user.type("Name", "staff")
    user.find_field("Members").click()
    expect(main.get_by_role("listbox").get_by_role("option")).to_have_count(50)
    user.type("Members", last)
    user.click(last)
    user.click("Create")
    user.tab.expect_status("completed")
    members = job_api.read(f"{name}/identity/group/name/staff")["member_entity_ids"]
    assert members == [job_api.read(f"{name}/identity/entity/name/{last}")["id"]]

    serial = job_api.send("LIST", f"{name}/pki/certs")[1]["data"]["keys"][-1]
    for path, wanted in {"identity/entity/id/": last, "pki/certs/": serial}.items():
        user.tab.go(f"{path}{query}")
        expect(main.locator("tbody tr")).to_have_count(50)
        user.type("Filter", wanted)
        expect(main.locator("tbody a")).to_have_text([wanted])


@pytest.mark.parametrize("capabilities", limit_cases(['"list", "read"', '"list"', '"read"'], 1))
def test_handwritten_engine_pages_offer_no_write_action_to_a_read_only_token(tab, api, capabilities):
    prefixes = ("pki", "database", "transit", "sys/external-keys")
    rules = "".join(f'path "{prefix}/*" {{ capabilities = [{capabilities}] }}\n' for prefix in prefixes)
    tab.switch_token(api.create_token(rules))
    items = ["transit/keys/orders", "sys/external-keys/configs/hsm"] if "read" in capabilities else []
    for route in ["pki/", "pki/issuers/", "database/", "transit/", *items]:
        tab.go(route)  # a denied request is a console error, which fails the test
        buttons = set(tab.page.locator("main .button:not(.square)").all_inner_texts())
        assert buttons <= {"Copy as", "Details", "Get credentials", "All operations"}, route
