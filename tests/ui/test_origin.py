"""Pages below /v1/ share the UI's origin, but not its session."""

import json
from urllib.parse import urlencode

import pytest
from playwright.sync_api import expect
from support.fakes.openid import CLIENT_ID, CLIENT_SECRET, running_provider
from support.fakes.plugin import install_fake_plugin
from support.harness.clients.browser import unique
from support.harness.clients.threaded_node import running_threaded_node
from support.harness.node import running_node

from strongroom_node.plugin_host.backend.messages import PluginResponse, RequestReply, StringList
from strongroom_node.plugin_host.binary import HostSettings
from strongroom_node.sdk.parsing.protobuf_messages import encode_message

CSP = "Content-Security-Policy"
LISTEN = """() => {
  const channel = new BroadcastChannel("strongroom-session");
  window.heard = [];
  channel.onmessage = ({ data }) => heard.push(data);
}"""


def test_page_of_a_plugin_runs_no_script_and_has_no_origin(open_tab, tmp_path):
    binary = install_fake_plugin(tmp_path, kind="secret")
    page = {"http_status_code": 200, "http_content_type": "text/html"}
    page["http_raw_body"] = "<p>inert</p><script>document.body.textContent = 'ran'</script>"
    headers = {CSP: StringList(["sandbox allow-scripts allow-same-origin"])}
    reply = encode_message(RequestReply(PluginResponse(data=json.dumps(page), headers=headers))).hex()
    with running_threaded_node(running_node(plugin_settings=HostSettings(str(tmp_path)))) as node:
        node.write("sys/plugins/catalog/secret/fake", command=binary.command, sha256=binary.sha256, args=binary.args)
        node.write("sys/mounts/fake", type="fake", config={"allowed_response_headers": [CSP]})
        tab = open_tab(node.address, extra_http_headers={"X-Vault-Token": "root"})
        tab.allow("Blocked script execution", "favicon")
        response = tab.page.goto(f"{node.address}/v1/fake/page?{urlencode({'reply': reply})}")
        assert "allow-scripts" in response.headers[CSP.lower()]
        assert tab.page.inner_text("body") == "inert"
        assert tab.page.evaluate("self.origin") == "null"
        tab.page.context.close()


@pytest.mark.parametrize("is_root", [True, False])
def test_root_token_is_not_sent_to_other_tabs(open_tab, api, is_root):
    token = api.token if is_root else api.create_token('path "a" { capabilities = ["read"] }')
    listener = open_tab()
    listener.allow("favicon")
    listener.page.goto(f"{api.address}/ui/app.js")
    listener.page.evaluate(LISTEN)
    tab = open_tab(beside=listener)
    tab.log_in(token, "sys/policies/acl/root" if is_root else "")
    # Another channel object of the same tab gets the greeting after the session's own, and marks the end of its answer.
    tab.page.evaluate("""() => {
      const channel = window.marker = new BroadcastChannel("strongroom-session");
      channel.onmessage = () => channel.postMessage({ type: "answered" });
    }""")
    listener.page.evaluate(
        "window.asker = new BroadcastChannel('strongroom-session'); asker.postMessage({type: 'hello'})"
    )
    listener.page.wait_for_function("() => heard.some(({ type }) => type === 'answered')")
    assert (token in json.dumps(listener.page.evaluate("heard"))) != is_root


@pytest.mark.parametrize("response_mode", ["query", "form_post"])
def test_direct_oidc_login_is_confirmed_in_the_sandbox(open_tab, api, response_mode):
    mount = f"auth/{unique('sso')}"
    callback = f"{api.address}/v1/{mount}/oidc/callback"
    with running_provider() as provider:
        client = {"oidc_client_id": CLIENT_ID, "oidc_client_secret": CLIENT_SECRET, "oidc_response_mode": response_mode}
        discovery = {"oidc_discovery_url": provider.address, "oidc_discovery_ca_pem": provider.certificate}
        api.write(f"sys/{mount}", type="oidc")
        api.write(f"{mount}/config", jwt_supported_algs="ES256", **client, **discovery)
        api.write(f"{mount}/role/staff", user_claim="sub", callback_mode="direct", allowed_redirect_uris=[callback])
        started = api.write(f"{mount}/oidc/auth_url", role="staff", redirect_uri=callback, client_nonce="n")["data"]
        fields = provider.browse(started["auth_url"])
        tab = open_tab()
        tab.allow("favicon")
        if response_mode == "query":
            tab.page.goto(f"{callback}?{urlencode(fields)}")
        else:
            inputs = "".join(f'<input name="{name}" value="{value}">' for name, value in fields.items())
            tab.page.set_content(f'<form method="post" action="{callback}">{inputs}<button>Post</button></form>')
            tab.page.get_by_text("Post").click()
        button = tab.page.get_by_role("button", name="Confirm login")
        expect(button).to_be_visible()
        assert tab.page.evaluate("self.origin") == "null"
        with tab.page.expect_navigation():
            button.click()
        assert api.write(f"{mount}/oidc/poll", state=started["state"], client_nonce="n")["auth"]["client_token"]
