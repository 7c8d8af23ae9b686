"""Probes of the differences in policies."""

from support.differences.probe import describe_status, observe_post, probe
from support.handback.policies import FOREIGN_TEXTS, TEAM, create_client, rule
from support.takeover.servers import retry

from strongroom_node.differences import policies

PREFIX = "sys/policies/acl/"


def write_policy(source, name, text, method, path, *, team=None, **body):
    """Write a policy, and return the observer of a request with it. A policy that is rejected grants nothing."""
    source.status("POST", PREFIX + name, policy=text)
    return lambda server: describe_status(create_client(server, name, team=team).status(method, path, **body))


def probe_kv(source, name, text, method, path, **options):
    """Like `write_policy`, with a new KV mount in place of each `@`."""
    source.post(f"sys/mounts/{name}", type="kv")
    source.post(f"{name}/a/b", value="1")
    return write_policy(source, name, text.replace("@", name), method, path.replace("@", name), **options)


@probe(policies.POLICY_SYNTAX, PREFIX + "acl-syntax", is_ours_only=True)
def prepare_acl_syntax(source):
    return write_policy(source, "acl-syntax", FOREIGN_TEXTS["byte-order-mark"], "GET", "sys/mounts")


@probe(policies.LITERAL_STAR)
def prepare_acl_literal_star(_source):
    return observe_post(PREFIX + "acl-star", policy=rule("kv/*", "read") + rule("kv/*/db", "deny"))


@probe(policies.NESTED_RESTRICTION, PREFIX + "acl-nested")
def prepare_acl_nested_restriction(source):
    return probe_kv(source, "acl-nested", rule("@/*", "read") + rule("@/+/b*", "deny"), "GET", "@/a/b")


@probe(policies.OVERRIDDEN_RESTRICTION)
def prepare_acl_overridden_restriction(_source):
    return observe_post(PREFIX + "acl-overridden", policy=rule("kv/a/*", "read") + rule("kv/+/hr/*", "deny"))


@probe(policies.MOUNT_LIFTS_RESTRICTION)
def prepare_acl_mount_lifts_restriction(source):
    source.post(PREFIX + "acl-lifted", policy=rule("acl-lifted/hr/*", "deny"))

    def observe(server):
        status = server.status("POST", "sys/mounts/acl-lifted", type="kv-v2")
        server.status("DELETE", "sys/mounts/acl-lifted")
        return describe_status(status)

    return observe


@probe(policies.PASSWORD_POLICY_KEY)
def prepare_password_policy_key(_source):
    text = 'length = 8\nrule "charset" {\n charset = "abc1"\n min_chars = 4\n}'
    return observe_post("sys/policies/password/unknown-key", policy=text)


@probe(policies.WITHHELD_LISTING, PREFIX + "acl-withheld")
def prepare_acl_withheld_listing(source):
    text = rule("@/*", "list") + rule("@/a", "deny") + rule("@/a/", "list")
    return probe_kv(source, "acl-withheld", text, "LIST", "@/a/")


@probe(policies.GRANTED_LISTING, PREFIX + "acl-granted")
def prepare_acl_granted_listing(source):
    return probe_kv(source, "acl-granted", rule("@/*", "deny") + rule("@/a/*", "list"), "LIST", "@/a/")


@probe(policies.NAME_CASE, PREFIX + "acl-case")
def prepare_acl_name_case(source):
    source.post("sys/auth/acl-case", type="userpass")
    source.post("auth/acl-case/users/admin", password="old")
    text = rule("auth/acl-case/users/*", "update") + rule("auth/acl-case/users/admin*", "read")
    return write_policy(source, "acl-case", text, "POST", "auth/acl-case/users/Admin/password", password="new")


@probe(policies.TRAILING_SLASH, PREFIX + "acl-slash")
def prepare_acl_trailing_slash(source):
    text = rule("sys/mounts/@*", "read") + rule("sys/mounts/@", "deny")
    return probe_kv(source, "acl-slash", text, "GET", "sys/mounts/@/")


@probe(policies.TRAILING_SLASH, PREFIX + "acl-metadata")
def prepare_acl_metadata_slash(source):
    source.post("sys/mounts/acl-metadata", type="kv-v2")
    retry(lambda: source.post("acl-metadata/data/a", data={"value": "1"}))
    text = rule("acl-metadata/*", "read") + rule("acl-metadata/metadata/a", "deny")
    return write_policy(source, "acl-metadata", text, "GET", "acl-metadata/metadata/a/")


@probe(policies.INNER_TUNE_PATH, PREFIX + "acl-tune")
def prepare_acl_inner_tune_path(source):
    text = rule("sys/mounts/@*", "update") + rule("sys/mounts/@/tune", "deny")
    return probe_kv(source, "acl-tune", text, "POST", "sys/mounts/@/a/tune", description="tuned")


@probe(policies.INNER_TUNE_PATH, PREFIX + "acl-inner")
def prepare_acl_only_inner_tune_path(source):
    text = rule("sys/mounts/@/a/tune", "update")
    return probe_kv(source, "acl-inner", text, "POST", "sys/mounts/@/a/tune", description="tuned")


@probe(policies.GRANT_SPELLING, PREFIX + "acl-grant-spelling")
def prepare_acl_grant_spelling(source):
    return probe_kv(source, "acl-grant-spelling", rule("sys/mounts/@/", "read"), "GET", "sys/mounts/@")


@probe(policies.REQUEST_SPELLING, PREFIX)
def prepare_acl_request_spelling(source):
    return probe_kv(source, "acl-request-spelling", rule("sys/mounts/@", "read"), "GET", "sys/mounts/@/")


@probe(policies.EQUIVALENT_ROUTE, PREFIX + "acl-route")
def prepare_acl_equivalent_route(source):
    source.post("sys/mounts/acl-route", type="ssh")
    source.post("acl-route/config/ca", key_type="ed25519")
    source.post(PREFIX + "acl-route", policy=rule("acl-route/*", "create update"))
    source.post(PREFIX + "acl-reader", policy=rule("acl-route/config/*", "read"))

    def observe(server):
        client = create_client(server, "acl-route", "acl-reader")
        return describe_status(client.status("POST", "acl-route/issuers/import", key_type="ed25519"))

    return observe


@probe(policies.EQUIVALENT_ROUTE, PREFIX + "acl-details")
def prepare_acl_detailed_metadata(source):
    source.post("sys/mounts/acl-details", type="kv-v2")
    retry(lambda: source.post("acl-details/data/db", data={"a": "1"}))
    source.post(PREFIX + "acl-details", policy=rule("acl-details/*", "list"))
    return lambda server: describe_status(
        create_client(server, "acl-details").status("LIST", "acl-details/detailed-metadata/")
    )


def probe_constraint(source, name, constraint, **body):
    path = f"auth/token/roles/{name}"
    return write_policy(source, name, rule(path, "create update", constraint), "POST", path, **body)


@probe(policies.PARAMETER_VALUE, PREFIX + "acl-value-{}", cases=("list", "boolean"))
def prepare_acl_parameter_value(source, case):
    if case == "boolean":
        return probe_constraint(source, "acl-value-boolean", "denied_parameters = { orphan = [true] }", orphan="true")
    constraint = 'allowed_parameters = { allowed_policies = ["dev-*"] }'
    return probe_constraint(source, "acl-value-list", constraint, allowed_policies="dev-a,admin")


@probe(policies.EMPTY_PARAMETER, PREFIX + "acl-empty")
def prepare_acl_empty_parameter(source):
    constraint = 'allowed_parameters = { allowed_policies = ["dev"] }'
    return probe_constraint(source, "acl-empty", constraint, allowed_policies="")


@probe(policies.PARAMETER_TYPE, PREFIX + "acl-type")
def prepare_acl_parameter_type(source):
    return probe_constraint(source, "acl-type", "allowed_parameters = { orphan = [true] }", orphan="true")


@probe(policies.OVERRIDING_FIELD, PREFIX + "acl-field")
def prepare_acl_overriding_field(source):
    source.post("sys/mounts/acl-field", type="pki")
    text = rule("acl-field/roles/a", "create update", "denied_parameters = { not_before_duration = [] }")
    return write_policy(source, "acl-field", text, "POST", "acl-field/roles/a", not_before="2020-01-01T00:00:00Z")


@probe(policies.UNLIMITED_PAGE, PREFIX + "acl-page")
def prepare_acl_unlimited_page(source):
    return probe_kv(source, "acl-page", rule("@/*", "list", "pagination_limit = 1"), "LIST", "@/a/?limit=0")


@probe(policies.TEMPLATE_SLASH, PREFIX + "acl-template")
def prepare_acl_template_slash(source):
    return probe_kv(source, "acl-template", rule(f"@/{TEAM}", "read"), "GET", "@/a/b", team="a/b")


@probe(policies.TEMPLATE_LOCKOUT, PREFIX + "acl-lockout")
def prepare_acl_template_lockout(source):
    text = rule("@/*", "read") + rule(f"@/reviews/{TEAM}", "deny")
    return probe_kv(source, "acl-lockout", text, "GET", "@/a/b", team="ann+x@shop.test")


@probe(policies.EMPTY_TEMPLATE, PREFIX + "acl-no-team")
def prepare_acl_empty_template(source):
    return probe_kv(source, "acl-no-team", rule(f"@/{TEAM}*", "read"), "GET", "@/a/b", team="")


@probe(policies.EMPTY_TEMPLATE_DENIAL, PREFIX + "acl-denial")
def prepare_acl_empty_template_denial(source):
    return probe_kv(source, "acl-denial", rule("@/*", "read") + rule(f"@/{TEAM}*", "deny"), "GET", "@/a/b", team="")
