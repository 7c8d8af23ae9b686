"""The routes of `sys/` that need sudo, no policy or no token are pinned. Changing a list changes who may call them."""

import pytest

from strongroom_node.sdk.request import Operation
from strongroom_node.system.paths import PATHS

pytestmark = pytest.mark.pinned_table

UNAUTHENTICATED = """
    decode-token:update generate-root/attempt:read,update,patch,delete,list,scan
    generate-root/update:read,update,patch,delete,list,scan internal/specs/openapi:read,update internal/ui/mounts:read
    mfa/validate:update rekey-recovery-key/init:read,update,patch,delete,list,scan
    rekey-recovery-key/update:read,update,patch,delete,list,scan
    rekey-recovery-key/verify:read,update,patch,delete,list,scan rekey/init:read,update,patch,delete,list,scan
    rekey/update:read,update,patch,delete,list,scan rekey/verify:read,update,patch,delete,list,scan
    replication/dr/secondary/generate-operation-token/attempt:read,update,delete
    replication/dr/secondary/generate-operation-token/update:update replication/dr/status:read replication/status:read
    storage/raft/bootstrap/answer:update storage/raft/bootstrap/challenge:update wrapping/lookup:read,update
    seal-backend-status:read wrapping/pubkey:read mfa/webauthn/challenge:update mfa/webauthn/enroll:update
    problems/public:read
"""
ANY_TOKEN = """
    control-group/deny:update control-group/pending:read
    mfa/webauthn/passkeys:read mfa/webauthn/remove:update mfa/webauthn/rename:update
    explain:update internal/ui/mounts/{path+}:read internal/ui/namespaces:read search:update watch:update
    wrapping/share:read,update wrapping/share/withdraw:update trash:read trash/entries:read
    trash/secrets/{path+}:update,delete trash/keys/{path+}:update,delete
"""
SUDO = """
    audit-find:update audit/{path+}:update,delete audit:read auth/{path+}/tune:read,update
    auth/{path+}:read,update,delete config/auditing/request-headers/{header}:read,update,delete
    config/auditing/request-headers:read config/cors:read,update,delete config/reload/{subsystem}:update
    config/ui/headers/{header}:read,update,delete config/ui/headers:list drill:read,update,delete
    drill/recovery:read,update drill/recovery/marker:update events/recording:read,update,delete
    import/auth/{path+}:update import/check-policy/{name+}:update
    import/entity/{id}:update import/fields/{path+}:read import/group/{id}:update
    import/secret/{path+}:update import/transit-key/{path+}:update import:read leases/lookup/{prefix+}:list
    leases/lookup:list leases/owners/{owner}:read leases/owners:list leases/revoke-force/{prefix+}:update
    leases/revoke-owner/{owner}:update leases/revoke-prefix/{prefix+}:update leases:read
    offboard/{entity_id}/status:read offboard/{entity_id}:read,update plugins/catalog/{name}:update
    plugins/catalog/{type}/{name}:read,update,delete plugins/catalog/{type}:list plugins/reload/backend:update
    policies/review:update
    policies/holders/{name+}:read policies/try:update raw/{path+}:read,update,delete,list raw:read,list remount:update
    replication/dr/primary/demote:update replication/dr/primary/disable:update replication/dr/primary/enable:update
    replication/dr/primary/revoke-secondary:update replication/dr/primary/secondary-token:update
    replication/dr/secondary/enable:update revoke-force/{prefix+}:update revoke-prefix/{prefix+}:update
    roll-lock:read,update,delete
    rotate/keyring:update rotate:update seal-change/init:read,update,delete seal-change/update:update seal:update
    step-down:update storage/finalize-upgrade:update
    storage/raft/authority:read,update storage/raft/snapshot-auto/config/{name}:read,update,delete
    storage/raft/snapshot-auto/config:list storage/raft/snapshot-auto/status/{name}:read storage/raft/verify:read,update
    takeover/activate/{mount+}:update takeover/catch-up/plan:update takeover/catch-up:update
    takeover/try/{mount+}:update
    takeover/activate:update events/webhooks:list events/webhooks/{name}:read,update,delete
    events/webhooks/{name}/rotate-secret:update events/webhooks/{name}/status:read events/webhooks/{name}/test:update
    trash/auth/{path+}:update,delete trash/namespaces/{path+}:update,delete
    trash/mounts/{path+}:update,delete undo/snapshot:update usage/callers:read usage/counters:delete usage/denials:read
    usage/growth:read usage/paths:read usage/requests:read usage/stale:read who:update
"""


def format_route(path):
    return f"{path.pattern}:" + ",".join(each.value for each in path.handlers if each is not Operation.CREATE)


@pytest.mark.parametrize(
    ("declaration", "pinned"),
    [("unauthenticated", UNAUTHENTICATED), ("any_token", ANY_TOKEN), ("sudo", SUDO)],
    ids=["unauthenticated", "any_token", "sudo"],
)
def test_unauthenticated_any_token_and_sudo_routes_match_the_expected_lists(declaration, pinned):
    assert {format_route(path) for path in PATHS if getattr(path, declaration)} == set(pinned.split())
