"""A company with single sign-on enables SCIM, and people join, move and leave. It follows `docs/reference/scim.md`."""

import json
import threading
import uuid
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, urlencode, urlsplit

from joserfc import jwt
from joserfc.jwk import ECKey
from support.harness.clients.scim import ENTERPRISE, GROUP, PATCH, POLICY, USER

SETUPS = (("okta", "email"), ("okta", "sub"), ("entra", "sub"), ("entra", "oid"))
"""The providers, with the user claims that the Connect page of 0.5.0 gave them. The last one starts on today's."""
TEAMS = ("developers", "platform", "billing")
REDIRECT_URI = "http://localhost:8250/oidc/callback"
LEAVE_DATE = "urn:ietf:params:scim:schemas:extension:Acme:2.0:User:leaveDate"
_KEY = ECKey.generate_key("P-256")


class _IssuerHandler(BaseHTTPRequestHandler):
    """Serves the discovery document and the keys as one document. An authorization code is its own ID token."""

    def do_GET(self):
        url = f"http://127.0.0.1:{self.server.server_port}"
        urls = dict.fromkeys(("issuer", "authorization_endpoint", "token_endpoint", "jwks_uri"), url)
        self._respond({**urls, "keys": [_KEY.as_dict(private=False)]})

    def do_POST(self):
        form = dict(parse_qsl(self.rfile.read(int(self.headers["Content-Length"])).decode()))
        self._respond({"id_token": form["code"], "access_token": "a", "token_type": "Bearer"})

    def _respond(self, document):
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(document).encode())

    def log_message(self, *_arguments):
        pass


@contextmanager
def running_issuer():
    with ThreadingHTTPServer(("127.0.0.1", 0), _IssuerHandler) as server:
        threading.Thread(target=server.serve_forever, args=(0.02,)).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


def build_object_id(name):
    return str(uuid.uuid5(uuid.NAMESPACE_DNS, name))


class Company:
    """The administrator, the people and their provider. `node` sends requests, and `clock` has `now` and `advance`."""

    def __init__(self, node, token, issuer, clock, setup):
        self.node = node
        self.token = token
        self.issuer = issuer
        self.clock = clock
        self.is_entra = setup[0] == "entra"
        self.claim = setup[1]
        self.needs_new_claim = setup == ("entra", "sub")
        self.has_team_roles = self.claim != "oid"
        self.name = "-".join(setup)
        self.client = f"identity/scim/client/{self.name}"
        self.teams = {"ann": {"developers", "platform"}, "bob": {"platform", "billing"}, "cy": {"billing"}}
        self.user_names = {name: f"{name.title()}@{self.name}.test" for name in (*self.teams, "dee", "guest")}
        self.ids = {}

    def call(self, method, path, token="", /, **body):
        reply = self.node.request(method, path, body or None, token or self.token, seconds=60)
        assert reply.status < 300, (path, reply)
        return reply.body and (reply.body["auth"] or reply.data)

    def get_group_claim(self, team):
        return build_object_id(team) if self.is_entra else team

    def try_login(self, person, role=""):
        url = self.call("PUT", f"auth/{self.name}/oidc/auth_url", role=role, redirect_uri=REDIRECT_URI)["auth_url"]
        query = dict(parse_qsl(urlsplit(url).query))
        now = int(self.clock.now())
        claims = {"iss": self.issuer, "aud": "app", "iat": now, "exp": now + 600, "nonce": query["nonce"]}
        claims["groups"] = [self.get_group_claim(team) for team in self.teams.get(person, ())]
        if self.is_entra:
            claims |= {"sub": f"AAAA-pairwise-{person}", "oid": build_object_id(person)}
        else:
            claims |= {"sub": f"00u{person}", "email": self.user_names[person].lower(), "email_verified": True}
        callback = urlencode({"state": query["state"], "code": jwt.encode({"alg": "ES256"}, claims, _KEY)})
        return self.node.request("GET", f"auth/{self.name}/oidc/callback?{callback}", seconds=60)

    def log_in(self, person, role=""):
        reply = self.try_login(person, role)
        assert reply.status == 200, reply
        return reply.body["auth"]

    def list_readable(self, auth):
        paths = {team: f"{self.name}/data/{team}" for team in TEAMS}
        return {
            team for team in TEAMS if self.node.request("GET", paths[team], None, auth["client_token"]).status == 200
        }

    # --- the provider's requests

    def send(self, method, path, body=None):
        headers = {"Authorization": f"Bearer {self.scim_token}", "Content-Type": "application/scim+json"}
        reply = self.node.request(method, f"identity/scim/v2/{path}", body, headers=headers, seconds=60)
        assert reply.status < 300, (path, reply)
        return reply.body

    def patch(self, path, *operations):
        self.send("PATCH", path, {"schemas": [PATCH], "Operations": operations})

    def replace(self, path, attributes):
        if self.is_entra:
            self.patch(path, *({"op": "Replace", "path": key, "value": value} for key, value in attributes.items()))
        else:
            self.patch(path, {"op": "replace", "value": attributes})

    def provision(self, name, endpoint, key, attributes):
        """Search for a resource, and then update or create it."""
        query = urlencode({"filter": f'{key} eq "{attributes[key]}"'})
        if matches := self.send("GET", f"{endpoint}?{query}")["Resources"]:
            self.ids[name] = matches[0]["id"]
            self.replace(f"{endpoint}/{self.ids[name]}", attributes)
        else:
            base = {"schemas": [USER]} if endpoint == "Users" else {"schemas": [GROUP], "members": []}
            self.ids[name] = self.send("POST", endpoint, base | attributes)["id"]

    def provision_user(self, person):
        attributes = {"userName": self.user_names[person], "externalId": f"00u{person}", "active": True}
        if self.is_entra:
            attributes["externalId"] = build_object_id(person)
            attributes[ENTERPRISE] = {"manager": {"value": "1", "$ref": "../Users/1"}}
        self.provision(person, "Users", "userName", attributes)
        for team in list(self.teams[person]):
            self.change_team(person, team, "add")

    def change_team(self, person, team, verb):
        getattr(self.teams[person], verb)(team)
        operation = {
            "op": verb.title() if self.is_entra else verb,
            "path": "members",
            "value": [{"value": self.ids[person]}],
        }
        if verb == "remove" and not self.is_entra:
            operation = {"op": verb, "path": f'members[value eq "{self.ids[person]}"]'}
        self.patch(f"Groups/{self.ids[team]}", operation)

    # --- what the Connect page writes. `tests/ui/connect/test_company.py` replaces these methods with the page itself.

    def connect_sign_on(self):
        """Connect three teams: with a role each, as 0.5.0 did, or with one role."""
        self.call("PUT", f"sys/auth/{self.name}", type="oidc")
        self.accessor = self.call("GET", f"sys/auth/{self.name}")["accessor"]
        client = {"oidc_client_id": "app", "oidc_client_secret": "s", "jwt_supported_algs": "ES256"}
        self.call("PUT", f"auth/{self.name}/config", oidc_discovery_url=self.issuer, default_role=TEAMS[0], **client)
        self.admitted_groups = []
        for team in TEAMS:
            if self.has_team_roles:
                self._write_role(team, self.get_group_claim(team), [self._write_policy(team)])
            else:
                self.connect_team(team)

    def connect_team(self, team):
        """Add a team to the default role. The first run converts the roles of 0.5.0."""
        for each in (*TEAMS, team) if self.has_team_roles and not self.admitted_groups else (team,):
            alias = self.get_group_claim(each)
            policy = self._write_policy(each)
            if group := self.call("PUT", "identity/lookup/group", alias_name=alias, alias_mount_accessor=self.accessor):
                self.call("PUT", f"identity/group/id/{group['id']}", policies=[*group["policies"], policy])
            else:
                group_id = self.call("PUT", "identity/group", name=each, type="external", policies=policy)["id"]
                self.call(
                    "PUT", "identity/group-alias", name=alias, mount_accessor=self.accessor, canonical_id=group_id
                )
            self.admitted_groups.append(alias)
        self._write_role(TEAMS[0], self.admitted_groups, [])

    def _write_policy(self, team):
        policy = f'path "{self.name}/data/{team}" {{ capabilities = ["read"] }}'
        self.call("PUT", f"sys/policies/acl/{self.name}-{team}", policy=policy)
        return f"{self.name}-{team}"

    def _write_role(self, name, groups, policies):
        role = {"user_claim": self.claim, "groups_claim": "groups", "allowed_redirect_uris": REDIRECT_URI}
        role["bound_claims"] = {"groups": groups} | (
            {"email_verified": [True, "true"]} if self.claim == "email" else {}
        )
        self.call("PUT", f"auth/{self.name}/role/{name}", token_policies=policies, token_max_ttl="24h", **role)

    def connect_scim(self):
        """Create the client, link everyone, and return the provider's token."""
        name = f"scim-{self.name}"
        self.call("PUT", f"sys/policies/acl/{name}", policy=POLICY)
        self.call("PUT", f"auth/token/roles/{name}", orphan=True, allowed_entity_aliases=name, token_period="768h")
        auth = self.call("PUT", f"auth/token/create/{name}", entity_alias=name, policies=[name])
        self.call("PUT", f"auth/token/roles/{name}", allowed_entity_aliases=[], disallowed_policies_glob="*")
        attribute = "userName" if self.claim == "email" else "externalId"
        fields = {"access_grant_principal": auth["entity_id"], "alias_mount_accessor": self.accessor}
        self.call("PUT", self.client, alias_attribute=attribute, **fields)
        assert self.list_problems() == {"silent", "unlinked_logins"}
        assert self.link() == ["link"] * 7
        return auth["client_token"]

    # --- the story

    def use_single_sign_on(self):
        self.call("PUT", f"sys/mounts/{self.name}", type="kv-v2")
        for team in TEAMS:
            self.call("PUT", f"{self.name}/data/{team}", data={"password": f"first-{team}"})
        self.connect_sign_on()
        logins = {}
        for person, teams in self.teams.items():
            logins[person] = [self.log_in(person, role) for role in (sorted(teams) if self.has_team_roles else [""])]
            assert set().union(*map(self.list_readable, logins[person])) == teams
        self.other_tokens = logins["ann"]
        policy = 'path "auth/token/create*" { capabilities = ["update", "sudo"] }'
        self.call("PUT", "sys/policies/acl/tokens", policy=policy)
        self.call("PUT", f"identity/entity/id/{self.other_tokens[0]['entity_id']}", policies="tokens")
        token = self.other_tokens[0]["client_token"]
        self.other_tokens += [self.call("PUT", "auth/token/create", token, type=kind) for kind in ("service", "batch")]
        self.call("PUT", "auth/token/create-orphan", token, policies=["default"])

    def enable_scim(self):
        self.connect_team("support")
        self.logins = {person: self.log_in(person) for person in self.teams}
        if self.needs_new_claim:
            for role in TEAMS:
                path = f"auth/{self.name}/role/{role}"
                self.call("PUT", path, user_claim="oid", claim_mappings={"sub": "previous_alias"})
            for person in ("ann", "bob"):  # Cy is on vacation
                self.log_in(person)
        self.scim_token = self.connect_scim()
        assert self.list_problems() == {"silent", "unconfirmed_users"}
        for team in TEAMS:
            external_id = {"externalId": build_object_id(team)} if self.is_entra else {}
            self.provision(team, "Groups", "displayName", {"displayName": team, **external_id})
        for person in self.teams:
            self.provision_user(person)
        assert self.ids["ann"] == self.logins["ann"]["entity_id"]
        if self.needs_new_claim:
            assert self.list_problems() == {"unconfirmed_users"}
            assert self.log_in("cy")["entity_id"] == self.ids["cy"]
            assert self.link() == []  # the login has merged the entities
        self.call("PUT", self.client, reject_unprovisioned_logins=True)
        assert self.list_problems() == set()
        assert {person: self.list_readable(auth) for person, auth in self.logins.items()} == self.teams

    def link(self):
        plan_id = self.call("PUT", f"{self.client}/link")["plan_id"]
        return [step["action"] for step in self.call("PUT", f"{self.client}/link", plan_id=plan_id)["steps"]]

    def list_problems(self):
        return set(self.call("GET", f"{self.client}/status")["problems"])

    def change_people(self):
        self.teams["guest"] = {"developers"}
        assert self.try_login("guest").status == 403
        self.teams["dee"] = {"developers"}
        self.provision_user("dee")
        assert self.list_readable(self.log_in("dee")) == {"developers"}
        self.change_team("ann", "platform", "remove")
        self.change_team("ann", "billing", "add")
        assert self.list_readable(self.logins["ann"]) == {"developers", "billing"}
        self.user_names["ann"] = f"Ann.Kim@{self.name}.test"
        self.replace(f"Users/{self.ids['ann']}", {"userName": self.user_names["ann"]})
        self.other_tokens.append(self.log_in("ann"))
        assert self.other_tokens[-1]["entity_id"] == self.ids["ann"]
        self.replace(f"Groups/{self.ids['billing']}", {"displayName": "finance"})
        if not self.is_entra:  # Okta's claim has the new name, which the role does not admit yet
            self.teams["cy"] = {"finance"}
            assert self.try_login("cy").status == 400
            assert self.list_problems() == {"renamed_groups"}
            self.connect_team("finance")
            self._write_role("billing", "finance", [f"{self.name}-billing"])  # the team's role from 0.5.0
        assert self.list_readable(self.log_in("cy")) == {"billing"}

    def offboard_ann(self):
        tokens = [self.logins["ann"], *self.other_tokens]
        assert all(map(self.list_readable, tokens))
        change = {LEAVE_DATE: "2030-01-01", "active": "False"} if self.is_entra else {"active": False}
        self.replace(f"Users/{self.ids['ann']}", change)
        assert not any(map(self.list_readable, tokens))
        assert self.try_login("ann").status == 403
        assert self.list_readable(self.logins["bob"]) == self.teams["bob"]
        assert self.list_problems() == set()
        report = self.call("GET", f"sys/offboard/{self.ids['ann']}")
        assert report["next_steps"][0] == "Rotate 3 secrets that they know."
        assert "auth/token/create-orphan" in [row["path"] for row in report["surviving_credentials"]]
        assert len(report["limitations"]) <= 5
        self.clock.advance(2)
        self.call("PUT", f"{self.name}/data/developers", data={"password": "second"})
        self.call("PUT", f"{self.name}/data/billing", data={"password": "first-billing", "owner": "cy"})
        rows = self.call("GET", f"sys/offboard/{self.ids['ann']}")["secrets_to_rotate"]
        statuses = {row["path"].rpartition("/")[2]: row["status"] for row in rows}
        assert statuses == {"platform": "unchanged", "billing": "partly changed"}
