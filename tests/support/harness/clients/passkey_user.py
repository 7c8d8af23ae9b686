"""A person with Chromium's virtual authenticators, who uses the web UI and the CLI."""

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from playwright.sync_api import expect
from support.harness.clients.browser import API, Tab
from support.servers.server import BINARY, clean_environment

WEBAUTHN = "identity/mfa/method/webauthn"
ACCOUNT = "auth/token/lookup-self"
_SIGN = """async (options) =>
  (await import("/ui/passkey.js")).signChallenge({ options, allowed_origins: [location.origin] })"""


def create_method(api: API, *origins: str, **settings: object) -> str:
    """Create the passkey method `passkey`, and return its ID."""
    response = api.write(WEBAUTHN, method_name="passkey", rp_id="localhost", allowed_origins=origins, **settings)
    return response["data"]["method_id"]


def enforce(api: API, *method_ids: str) -> None:
    api.write("identity/mfa/login-enforcement/staff", mfa_method_ids=method_ids, auth_method_types=["userpass"])


class PasskeyUser:
    """A user at `auth/userpass` in the namespace of `admin`, with a policy of the same name and one security key."""

    def __init__(self, tab: Tab, admin: API, name: str) -> None:
        self.tab = tab
        self.page = tab.page
        self.admin = admin
        self.name = name
        if "userpass/" not in admin.read("sys/auth"):
            admin.write("sys/auth/userpass", type="userpass")
        admin.write(f"auth/userpass/users/{name}", password="pw", token_policies=[name])
        self.entity_id = admin.write("identity/entity", name=name)["data"]["id"]
        accessor = admin.read("sys/auth")["userpass/"]["accessor"]
        admin.write("identity/entity-alias", name=name, canonical_id=self.entity_id, mount_accessor=accessor)
        self._devtools = self.page.context.new_cdp_session(self.page)
        self._devtools.send("WebAuthn.enable")
        self._device = self._add_device()

    def _add_device(self) -> dict[str, str]:
        features = dict.fromkeys(("hasResidentKey", "hasUserVerification", "isUserVerified"), True)
        options = {"protocol": "ctap2", "transport": "usb", **features}
        return self._devtools.send("WebAuthn.addVirtualAuthenticator", {"options": options})

    def replace_device(self) -> None:
        """Lose the security key, and plug in a new one."""
        self._devtools.send("WebAuthn.removeVirtualAuthenticator", self._device)
        self._device = self._add_device()

    def set_verified(self, *, is_verified: bool) -> None:
        """Decide whether the device accepts the user's PIN."""
        self._devtools.send("WebAuthn.setUserVerified", {**self._device, "isUserVerified": is_verified})

    def omit_verification(self, *, is_omitted: bool) -> None:
        """Decide whether the device signs without the flag that it has verified the user."""
        self._devtools.send("WebAuthn.setResponseOverrideBits", {**self._device, "isBadUV": is_omitted})

    def invite(self, method_id: str) -> str:
        body = {"method_id": method_id, "entity_id": self.entity_id}
        return self.admin.write(f"{WEBAUTHN}/admin-invite", **body)["data"]["invitation"]

    def open(self, route: str = "") -> None:
        self.tab.load(f"{route}?namespace={self.admin.namespace}")

    def submit_password(self) -> None:
        self.page.get_by_label("Method").select_option("userpass")
        self.page.get_by_label("Username", exact=True).fill(self.name)
        self.page.get_by_label("Password", exact=True).fill("pw")
        self.page.keyboard.press("Enter")

    def log_in_with_passkey(self) -> None:
        self.submit_password()
        self.tab.click("Verify with passkey")
        self.tab.wait()

    def log_out(self) -> None:
        self.page.get_by_label("Log out").click()

    def create_passkey(self, name: str, invitation: str = "") -> None:
        """Fill in and submit the open form."""
        self.page.get_by_label("Name of the new passkey").fill(name)
        if invitation:
            self.page.get_by_label("Invitation", exact=True).fill(invitation)
        self.tab.click("Create passkey")

    def enroll_and_log_in(self, method_id: str) -> None:
        """Add a first passkey during a login that requires one."""
        self.tab.allow("status of 400")
        self.open()
        self.submit_password()
        self.tab.click("Verify with passkey")
        self.tab.expect_text("You have no passkey yet")
        self.create_passkey("Key", self.invite(method_id))
        self.tab.click("Verify with passkey")
        self.tab.expect_title("Home")

    def expect_alert(self, text: str) -> None:
        expect(self.page.get_by_role("alert")).to_contain_text(text)

    def sign(self, options: dict[str, object]) -> str:
        """Sign any challenge at the tab's origin, and return the assertion."""
        return self.page.evaluate(_SIGN, options)

    @contextmanager
    def start_command(self, home: Path, *words: str, **variables: str) -> Iterator[tuple[subprocess.Popen[str], str]]:
        """Start the CLI where it finds no browser. Yield the process, and the URL that it prints."""
        settings = {"VAULT_ADDR": self.tab.address, "VAULT_NAMESPACE": self.admin.namespace, "no_proxy": "*"}
        environment = clean_environment(home, settings | variables) | {"PATH": str(home)}
        pipes = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
        with subprocess.Popen([BINARY, *words], env=environment, text=True, **pipes) as process:
            try:
                printed = ""
                while (line := process.stderr.readline()) and "/ui/vault/passkey#" not in line:
                    printed += line
                assert line, printed
                yield process, line.strip()
            finally:
                process.kill()

    def run_command(self, home: Path, *words: str, **variables: str) -> str:
        """Run a command that needs the passkey, and return its output."""
        self.tab.allow("favicon")
        with self.start_command(home, *words, **variables) as (process, url):
            self.page.goto(url)
            self.tab.click("Verify with passkey")
            self.page.get_by_text("You can return to your terminal").wait_for()
            assert self.page.url.endswith("/passkey/callback")
            output, errors = process.communicate()
        assert process.returncode == 0, errors
        return output
