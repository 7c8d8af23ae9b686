"""The guide for an application: its downloaded files and printed commands, with the real agent over TLS."""

import json
import subprocess
from dataclasses import replace
from urllib.parse import quote

import pytest
from playwright.sync_api import expect
from support.servers.server import BINARY, clean_environment, free_port

FOLDER = """it's "$HOME" %{x} #1?%41+/"""


def run(directory, command):
    """Run a printed command on a host that knows nothing about the server, and return its status and output."""
    environment = clean_environment(directory, {"no_proxy": "*"})
    environment["PATH"] = f"{BINARY.parent}:{environment['PATH']}"
    options = {"cwd": directory, "env": environment, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    result = subprocess.run(["/bin/sh", "-c", command], text=True, check=False, **options)
    return result.returncode, result.stdout


def create_role(tab, tenant, path):
    tenant.write("sys/auth/machines", type="approle")
    tab.log_in(tenant.token, f"sys/connect/application?namespace={tenant.namespace}")
    tab.fill("Name", "shop")
    tab.page.get_by_label("Secret or folder in").fill(path)
    tab.click("Create role")


def download_files(tab, directory, ca="", address=None):
    """Fill the second step, save the files of the third, open the test, and return the commands."""
    if address:
        tab.fill("Address of this server", address)
    tab.fill("CA certificate of this server", ca)
    tab.click("Continue")
    for name in ("role-id", "secret-id", "agent.hcl", *(["ca.pem"] if ca else [])):
        with tab.page.expect_download() as download:
            tab.click(f"Download {name}")
        download.value.save_as(directory / name)
    *commands, start = tab.page.locator(".snippet pre").all_inner_texts()
    tab.click("Continue")
    return *commands, f"timeout 60 {start} -exit-after-auth"


def expect_result(tab, text, output=""):
    tab.fill("Output of a command that failed, if any", output)
    tab.click("Run the test")
    expect(tab.page.get_by_role("region", name="Test result")).to_contain_text(text)


def return_to_host_step(tab):
    tab.click("Back")
    tab.click("Back")


def test_files_deliver_a_folder_after_a_restart_and_mistakes_are_explained(guide, tls_api, ca_pem, tmp_path):
    tab, tenant = guide.tab, tls_api.create_namespace()
    base = f"{tenant.mount('kv-v2')}/data/"
    tab.allow("status of 400")
    create_role(tab, tenant, FOLDER)
    unwrap, _ = download_files(tab, tmp_path)
    expect_result(tab, "There is no secret in")
    secrets = {"db": {"password": "p"}, "eu west/a+b?#%41": {"port": 5432}}
    for name, data in {**secrets, "deleted": {"a": "1"}}.items():
        tenant.write(base + quote(FOLDER + name), data=data)
    tenant.send("DELETE", base + quote(f"{FOLDER}deleted"))
    tenant.write(base + quote(f"{FOLDER[:-1]}2/db"), data={"password": "other"})
    expect_result(tab, "has not unwrapped its secret ID")
    expect_result(tab, "paste the certificate of the CA", run(tmp_path, unwrap)[1])

    return_to_host_step(tab)
    unwrap, _ = download_files(tab, tmp_path, ca_pem, f"https://127.0.0.1:{free_port()}")
    expect_result(tab, "an address that the host can reach", run(tmp_path, unwrap)[1])

    return_to_host_step(tab)
    unwrap, start = download_files(tab, tmp_path, ca_pem, tenant.address)
    wrapped = (tmp_path / "secret-id").read_text()
    assert run(tmp_path, unwrap) == (0, "")
    (tmp_path / "secret-id").write_text(wrapped)
    expect_result(tab, "creates a new secret ID", run(tmp_path, unwrap)[1])
    for password in ("p", "rotated"):
        secrets["db"]["password"] = password
        tenant.write(base + quote(f"{FOLDER}db"), data=secrets["db"])
        status, output = run(tmp_path, start)
        assert status == 0, output
        assert json.loads((tmp_path / "secrets.json").read_text()) == secrets
    assert {(tmp_path / name).stat().st_mode & 0o777 for name in ("unwrapped-id", "secrets.json", "token")} == {0o600}
    application = replace(tenant, token=(tmp_path / "token").read_text())
    assert application.send("GET", base + quote(f"{FOLDER[:-1]}2/db"))[0] == 403
    expect_result(tab, "the role can log in")
    guide.check_page("test")
    tab.click("Back")
    guide.check_page("files")
    status, output = run(
        tmp_path, tab.page.locator("details", has_text="without the agent").locator("pre").text_content()
    )
    assert status == 0, output
    assert "token_accessor" in output


@pytest.mark.parametrize(("kind", "path"), [("kv-v2", f"{FOLDER}db"), ("kv", "/")])
def test_secret_id_in_memory_survives_a_missing_ca(tls_tab, tls_api, ca_pem, tmp_path, kind, path):
    tab, tenant, data = tls_tab, tls_api.create_namespace(), {"password": "p"}
    if kind == "kv":
        tenant.write(f"{tenant.mount(kind)}/db", **data)
    else:
        tenant.write(f"{tenant.mount(kind)}/data/{quote(path)}", data=data)
    create_role(tab, tenant, path)
    tab.page.get_by_label("Keep the secret ID").select_option("memory")
    (start,) = download_files(tab, tmp_path)
    config = tmp_path / "agent.hcl"
    config.write_text(config.read_text().replace("mount_path", "exit_on_err = true\nmount_path"))
    expect_result(tab, "paste the certificate of the CA", run(tmp_path, start)[1])
    status, output = run(tmp_path, f"VAULT_CACERT=ca.pem; echo '{ca_pem}' > ca.pem; export VAULT_CACERT; {start}")
    assert status == 0, output
    assert json.loads((tmp_path / "secrets.json").read_text()) == ({"db": data} if kind == "kv" else data)
    assert not (tmp_path / "secret-id").exists()


def test_a_second_application_gets_only_its_own_secrets_and_renews_for_a_day_at_most(guide):
    api = guide.api
    guide.open("application")
    for name in ("shop", "mail"):
        guide.reopen("application")
        guide.fill({"Name": name, "Secret or folder in secret/": f"{name}/"})
        guide.advance("Create role", "Host")
    for own, other in (("shop", "mail"), ("mail", "shop")):
        secret_id = {"secret_id": api.write(f"auth/approle/role/{own}/secret-id")["data"]["secret_id"]}
        assert (
            api.send("POST", "auth/approle/login", api.read(f"auth/approle/role/{other}/role-id") | secret_id)[0] == 400
        )
        auth = api.write("auth/approle/login", **api.read(f"auth/approle/role/{own}/role-id"), **secret_id)["auth"]
        application = replace(api, token=auth["client_token"])
        assert [application.send("GET", f"secret/data/{name}/db")[0] for name in (own, other)] == [404, 403]
        assert application.write("auth/token/renew-self", increment="700h")["auth"]["lease_duration"] <= 24 * 3600
