"""A namespace with a passkey method, and people who enroll and log in through the API."""

import pytest
from support.fakes.passkey import SoftwarePasskey
from support.harness.node import running_node

RP_ID = "vault.example.test"
ORIGIN = f"https://{RP_ID}:8200"
METHODS = "identity/mfa/method/webauthn"


class RelyingParty:
    """The userpass mount and the WebAuthn method `passkey` of the namespace that `prefix` names."""

    def __init__(self, node, prefix=""):
        self.node = node
        self.prefix = prefix

    async def set_up(self):
        await self.root("sys/auth/userpass", type="userpass")
        self.method_id = await self.write_method()
        return self

    async def root(self, path, /, **fields):
        response = await self.node.request("update", self.prefix + path, "root", fields)
        return response and response.data

    async def write_method(self, name="passkey", **fields):
        fields = {"method_name": name, "rp_id": RP_ID, "allowed_origins": [ORIGIN], **fields}
        return (await self.root(METHODS, **fields))["method_id"]

    async def enforce(self, *method_ids, name="all"):
        fields = {"mfa_method_ids": list(method_ids or [self.method_id]), "auth_method_types": ["userpass"]}
        await self.root(f"identity/mfa/login-enforcement/{name}", **fields)

    async def add_person(self, name):
        """Create a user with the policy `people`, and log in once. Call it before `enforce`."""
        await self.root(f"auth/userpass/users/{name}", password="pw", token_policies=["people"])
        person = Person(self, name)
        auth = await person.send_password()
        person.token = auth.client_token
        person.entity_id = auth.entity_id
        return person


class Person:
    """A user. Requests carry their token, unless `mfa_request_id` names a pending login."""

    def __init__(self, party, name):
        self.party = party
        self.name = name
        self.passkey = SoftwarePasskey(ORIGIN)

    async def send_password(self, **options):
        path = f"{self.party.prefix}auth/userpass/login/{self.name}"
        return (await self.party.node.request("update", path, "", password="pw", **options)).auth

    async def start_login(self):
        return (await self.send_password()).mfa_requirement["mfa_request_id"]

    async def validate(self, login_id, passcode, method="passkey"):
        fields = {"mfa_request_id": login_id, "mfa_payload": {method: [passcode]}}
        return (await self.party.node.request("update", f"{self.party.prefix}sys/mfa/validate", "", fields)).auth

    async def log_in(self, passkey=None, **changes):
        login_id = await self.start_login()
        options = await self.challenge("login", mfa_request_id=login_id)
        return await self.validate(login_id, (passkey or self.passkey).get(options, **changes))

    async def call(self, action, /, **fields):
        token = "" if fields.get("mfa_request_id") else self.token
        path = f"{self.party.prefix}sys/mfa/webauthn/{action}"
        response = await self.party.node.request("update", path, token, {"method_id": "passkey", **fields})
        return response and response.data

    async def challenge(self, purpose, /, **fields):
        return (await self.call("challenge", purpose=purpose, **fields))["options"]

    async def sign(self, purpose, /, **fields):
        return self.passkey.get(await self.challenge(purpose, **fields))

    async def administer(self, action, /, **fields):
        fields = {"method_id": self.party.method_id, "entity_id": self.entity_id, **fields}
        return await self.party.root(f"{METHODS}/{action}", **fields)

    async def invite(self, **fields):
        return (await self.administer("admin-invite", **fields))["invitation"]

    async def enroll(self, passkey=None, /, *, name="laptop", **fields):
        """Enroll with the proof in `fields`, and return the passkey's ID."""
        session = {key: fields[key] for key in ("mfa_request_id", "method_id") if key in fields}
        credential = (passkey or self.passkey).create(await self.challenge("create", **session))
        return (await self.call("enroll", credential=credential, name=name, **fields))["id"]

    async def enroll_by_invitation(self, passkey=None, /, **fields):
        return await self.enroll(passkey, invitation=await self.invite(), **fields)

    async def read_as_administrator(self):
        path = f"{self.party.prefix}{METHODS}/{self.party.method_id}/entities/{self.entity_id}"
        return (await self.party.node.request("read", path)).data

    async def list_names(self):
        return [passkey["name"] for passkey in (await self.read_as_administrator())["passkeys"]]


@pytest.fixture
async def node():
    async with running_node() as node:
        yield node


@pytest.fixture
async def party(node):
    return await RelyingParty(node).set_up()


@pytest.fixture
async def bob(party):
    return await party.add_person("bob")


@pytest.fixture
async def ann(party):
    person = await party.add_person("ann")
    person.passkey_id = await person.enroll_by_invitation()
    return person
