"""Routes declare what they leave with their callers. `pytest_plugins/credential_checks.py` checks that it is true."""

from dataclasses import replace

from support.harness.catalog import list_paths, mount_everything

from strongroom_node.sdk.path import Exposure
from strongroom_node.sdk.request import Operation
from strongroom_node.system.offboarding.exposure import classify_request, is_built_in, may_return_secret

EXPECTED = {
    "read database/static-creds/app": Exposure.STATIC_SECRET,
    "read database/root-creds/pg": Exposure.STATIC_SECRET,
    "read database/creds/app": Exposure.LEASE,
    "read database/roles/app": Exposure.NOTHING,
    "update database/config/pg": Exposure.UNKNOWN,
    "read database/missing": None,
    "read aws/static-creds/app": Exposure.STATIC_SECRET,
    "update aws/sts/app": Exposure.ACCESS_TOKEN,
    "read gcp/roleset/app/token": Exposure.ACCESS_TOKEN,
    "read ldap/static-cred/app": Exposure.STATIC_SECRET,
    "read transit/export/encryption-key/k": Exposure.STATIC_SECRET,
    "read transit/export/public-key/k": Exposure.NOTHING,
    "read transit/byok-export/theirs/k": Exposure.STATIC_SECRET,
    "update transit/encrypt/k": Exposure.NOTHING,
    "update totp/keys/k": Exposure.STATIC_SECRET,
    "update pki/issuer/default/issue/web": Exposure.CERTIFICATE,
    "update pki/root/sign-self-issued": Exposure.CERTIFICATE,
    "update pki/intermediate/generate/exported": Exposure.CA_KEY,
    "update pki/root/rotate/exported": Exposure.CA_KEY,
    "update pki/root/rotate/internal": Exposure.UNKNOWN,
    "update pki/acme/new-eab": Exposure.CREDENTIAL,
    "read pki-external-ca/role/web/cached": Exposure.CERTIFICATE,
    "read pki-external-ca/role/web/order/1/fetch-cert": Exposure.CERTIFICATE,
    "update pki-external-ca/role/web/new-order": Exposure.CERTIFICATE,
    "read pki-external-ca/role/web/order/1/status": Exposure.NOTHING,
    "update ssh/sign/ops": Exposure.SSH_CERTIFICATE,
    "update auth/approle/role/web/secret-id/lookup": Exposure.NOTHING,
    "create auth/userpass/users/ann": Exposure.PASSWORD,
    "update auth/userpass/login/ann": Exposure.NOTHING,
    "update auth/token/create/apps": Exposure.TOKEN,
    "read identity/oidc/client/app": Exposure.STATIC_SECRET,
    "read identity/oidc/token/app": Exposure.IDENTITY_TOKEN,
    "update sys/events/webhooks/chat/rotate-secret": Exposure.STATIC_SECRET,
    "update sys/sync/destinations/aws-sm/own": Exposure.UNKNOWN,
    "read sys/storage/raft/snapshot": Exposure.UNKNOWN,
}


async def test_request_is_classified_by_what_it_leaves_with_the_caller(node):
    await mount_everything(node)
    for request, expected in EXPECTED.items():
        operation, path = request.split()
        route = node.core.components.router.find(path)
        assert classify_request(route, Operation(operation), path.removeprefix(route.mount.path)) is expected, request


async def test_every_route_that_may_return_a_secret_declares_its_exposure(node):
    await mount_everything(node)
    undeclared = []
    for url, path in list_paths(node):
        if path.unauthenticated:
            continue
        if may_return_secret(path) and (path.read_exposure if path.read else path.write_exposure) is None:
            undeclared.append(url)
        if path.shown_once and path.update and path.write_exposure is None:
            undeclared.append(url)
    assert undeclared == []


async def test_external_plugin_with_the_name_of_a_built_in_engine_is_not_built_in(node):
    route = node.core.components.router.find("secret/")
    path = route.table.paths[0]
    assert is_built_in(route, path)
    assert not is_built_in(route, replace(path, resolve_declaration=lambda _engine, _request: path))
