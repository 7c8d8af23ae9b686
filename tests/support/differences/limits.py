"""Probes of token roles and rate limit quotas."""

from support.differences.probe import observe_post, probe
from support.takeover.servers import RequestFailed

from strongroom_node.differences import limits

QUOTAS = "sys/quotas/rate-limit/"
TOKEN_LIMITS = ("token_num_uses", "token_period", "token_explicit_max_ttl", "period", "explicit_max_ttl")


@probe(limits.BATCH_TOKEN_LIMITS, "auth/token/roles/{}", cases=TOKEN_LIMITS)
def prepare_batch_token_limits(source, field):
    source.post(f"auth/token/roles/{field}", allowed_policies="a", **{field: 600})

    def observe(server):
        server.post(f"auth/token/create/{field}")
        try:
            auth = server.post(f"auth/token/create/{field}", type="batch", ttl=3600)["auth"]
        except RequestFailed:
            return "Rejected"
        return "Accepted" if (auth["token_type"], auth["lease_duration"]) == ("batch", 3600) else "Rejected"

    return observe


@probe(limits.BATCH_MOUNT_USES, cases=("role", "tune"))
def prepare_batch_mount_uses(source, last_write):
    mount = f"auth/batch-{last_write}"
    source.post(f"sys/{mount}", type="approle")
    if last_write == "role":
        source.post(f"sys/{mount}/tune", token_type="batch")
        return observe_post(f"{mount}/role/a", token_num_uses=1)
    source.post(f"{mount}/role/a", token_num_uses=1)

    def observe(server):
        server.post(f"sys/{mount}/tune", token_type="default-service")
        return observe_post(f"sys/{mount}/tune", token_type="batch")(server)

    return observe


@probe(limits.ROLE_TOKEN_TTLS, "auth/token/roles/{}", cases=("token_ttl", "token_max_ttl"), is_ours_only=True)
def prepare_role_token_ttls(source, field):
    source.post(f"auth/token/roles/{field}", allowed_policies="a", **{field: 600})

    def observe(server):
        auth = server.post(f"auth/token/create/{field}")["auth"]
        return "Limited" if auth["lease_duration"] <= 600 else "Not limited"

    return observe


@probe(limits.ROLE_DEFAULT_POLICY, "auth/token/roles/no-default")
def prepare_role_default_policy(source):
    source.post("auth/token/roles/no-default", token_no_default_policy=True)

    def observe(server):
        auth = server.post("auth/token/create/no-default", policies=["a"])["auth"]
        return "Added" if "default" in auth["policies"] else "Omitted"

    return observe


@probe(limits.ROLE_TOKEN_RENEWAL, cases=("period", "explicit_max_ttl"))
def prepare_role_token_renewal(source, field):
    source.post("auth/token/roles/unlimited", allowed_policies="a")

    def observe(server):
        token = server.post("auth/token/create/unlimited", **{field: "1h"})["auth"]["client_token"]
        ttl = server.post("auth/token/renew", token=token, increment="5h")["auth"]["lease_duration"]
        return "Limited" if ttl <= 3600 else "Not limited"

    return observe


def observe_limit(method, path, /, **body):
    return lambda server: "Limited" if 429 in {server.status(method, path, **body) for _ in range(2)} else "Not limited"


def limit_kv(source, mount, suffix):
    source.post(f"sys/mounts/{mount}", type="kv")
    source.post(QUOTAS + mount, path=f"{mount}/{suffix}", rate=1, interval=3600)


@probe(limits.FOLDER_QUOTA, QUOTAS + "quota-folder")
def prepare_folder_quota(source):
    limit_kv(source, "quota-folder", "a/")
    return observe_limit("GET", "quota-folder/a/b")


@probe(limits.GLOB_QUOTA_LISTING, QUOTAS + "quota-glob")
def prepare_glob_quota_listing(source):
    limit_kv(source, "quota-glob", "a/*")
    return observe_limit("LIST", "quota-glob/a/")


@probe(limits.EXACT_QUOTA_LISTING, QUOTAS + "quota-exact")
def prepare_exact_quota_listing(source):
    limit_kv(source, "quota-exact", "a")
    return observe_limit("LIST", "quota-exact/a/")


@probe(limits.QUOTA_GROUPING, QUOTAS + "quota-grouped", is_ours_only=True)
def prepare_quota_grouping(source):
    source.post("sys/mounts/quota-grouped", type="kv")
    grouping = {"group_by": "entity_then_ip", "secondary_rate": 1}
    source.status("POST", QUOTAS + "quota-grouped", path="quota-grouped/", rate=1000, interval=3600, **grouping)
    return observe_limit("GET", "quota-grouped/a")


@probe(limits.EXEMPT_PREFIX, "sys/quotas/config")
def prepare_exempt_prefix(source):
    limit_kv(source, "quota-exempt", "")
    source.post("sys/quotas/config", rate_limit_exempt_paths=["quota-exempt/a"])
    return observe_limit("GET", "quota-exempt/ab")


@probe(limits.QUOTA_WITHOUT_MOUNT, QUOTAS + "quota-gone", is_ours_only=True)
def prepare_quota_without_mount(source):
    limit_kv(source, "quota-gone", "")
    source.delete("sys/mounts/quota-gone")
    source.post("sys/mounts/quota-gone/a", type="kv")
    return lambda server: "Found" if server.get(QUOTAS + "quota-gone") else "Not found"


@probe(limits.QUOTA_NAME_CASE, QUOTAS + "quota-user")
def prepare_quota_name_case(source):
    source.post("sys/auth/quota-user", type="userpass")
    source.post(QUOTAS + "quota-user", path="auth/quota-user/login/ann", rate=1, interval=3600)
    return observe_limit("POST", "auth/quota-user/login/Ann", password="pw")


@probe(limits.QUOTA_NAME_CASE, QUOTAS + "quota-pod")
def prepare_quota_kubernetes_role_case(source):
    source.post("sys/auth/quota-pod", type="kubernetes")
    source.post("auth/quota-pod/role/web", bound_service_account_names="a", bound_service_account_namespaces="a")
    source.post(QUOTAS + "quota-pod", path="auth/quota-pod", role="web", rate=1, interval=3600)
    return observe_limit("POST", "auth/quota-pod/login", role="Web")


@probe(limits.QUOTA_ROLE, QUOTAS + "quota-{}", cases=("capitals", "suffix"), is_ours_only=True)
def prepare_quota_role(source, kind):
    mount = f"auth/quota-{kind}"
    source.post(f"sys/{mount}", type="approle")
    source.post(f"{mount}/role/web", role_id="a", bind_secret_id=False, secret_id_bound_cidrs="127.0.0.0/8")
    scope = {"path": mount, "role": "Web"} if kind == "capitals" else {"path": f"{mount}/login", "role": "web"}
    source.status("POST", f"{QUOTAS}quota-{kind}", rate=1, interval=3600, **scope)
    return observe_limit("POST", f"{mount}/login", role_id="a")
