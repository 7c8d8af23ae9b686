"""Agent configurations that must be rejected. They name no server, and only the token_file and approle methods."""

METHOD = 'method "token_file" { config = { token_file_path = "token" } }'
SINK = 'sink "file" { config = { path = "sink" } }'
AUTH = f"auto_auth {{\n {METHOD}\n {SINK}\n}}\n"
EXEC = 'exec { command = ["true"] }\n'
VARIABLE = 'env_template "A" { contents = "a" }\n'
TEMPLATE = 'template {\n contents = "a"\n destination = "out"\n}\n'
LISTENER = 'listener "unix" {\n address = "agent.sock"\n tls_disable = true\n}\n'


def with_sink(settings: str) -> str:
    return f'auto_auth {{\n {METHOD}\n sink "file" {{\n {settings}\n }}\n}}\n'


def with_template(settings: str) -> str:
    return f'{AUTH}template {{\n destination = "out"\n {settings}\n}}\n'


WRAPPED = 'method "approle" {\n wrap_ttl = "1m"\n config = { role_id_file_path = "id" }\n}'
INVALID = {
    "syntax": ("auto_auth {", "expected"),
    "empty": ("", "no auto_auth, cache, or listener block"),
    "no-method": (f"auto_auth {{\n {SINK}\n}}", 'requires a "method" block'),
    "two-methods": (f"auto_auth {{\n {METHOD}\n {METHOD}\n {SINK}\n}}", 'only one "method" block'),
    "two-auto-auth": (AUTH + AUTH, 'only one "auto_auth" block'),
    "unknown-method": (f'auto_auth {{\n method "magic" {{}}\n {SINK}\n}}', "auth method is unknown"),
    "method-setting-missing": (
        f'auto_auth {{\n method "approle" {{ config = {{}} }}\n {SINK}\n}}',
        "role_id_file_path",
    ),
    "nothing-to-do": (f"auto_auth {{\n {METHOD}\n}}", "requires at least one sink"),
    "sink-without-path": (with_sink("config = {}"), 'requires "path"'),
    "sink-type": (f'auto_auth {{\n {METHOD}\n sink "s3" {{ config = {{ path = "a" }} }}\n}}', "unknown sink type"),
    "dh-path-missing": (with_sink('dh_type = "curve25519"\n config = { path = "a" }'), "specified together"),
    "dh-type": (with_sink('dh_type = "rsa"\n dh_path = "k"\n config = { path = "a" }'), "curve25519"),
    "aad-alone": (with_sink('aad = "x"\n config = { path = "a" }'), "require dh_type"),
    "wrapped-two-sinks": (f"auto_auth {{\n {WRAPPED}\n {SINK}\n {SINK}\n}}", "exactly one sink"),
    "wrapped-twice": (
        f'auto_auth {{\n {WRAPPED}\n sink "file" {{\n wrap_ttl = 60\n config = {{ path = "a" }}\n}}\n}}',
        "both the method and the sink",
    ),
    "source-and-contents": (with_template('source = "a"\n contents = "a"'), 'both "source" and "contents"'),
    "no-contents": (with_template(""), 'requires "source" or "contents"'),
    "template-field": (with_template('contents = "a"\n prems = "0600"'), 'unknown field "prems"'),
    "perms": (with_template('contents = "a"\n perms = "rw"'), "octal file mode"),
    "wait": (with_template('contents = "a"\n wait = "5s:1s"'), "min cannot be greater than max"),
    "exec-alone": (AUTH + EXEC, "at least one env_template"),
    "variable-alone": (AUTH + VARIABLE, "top-level exec"),
    "exec-without-command": (f"{AUTH}{VARIABLE}exec {{}}", 'non-empty "command"'),
    "exec-signal": (f'{AUTH}{VARIABLE}exec {{\n command = ["true"]\n restart_stop_signal = "STOP!"\n}}', "signal name"),
    "exec-and-template": (AUTH + EXEC + VARIABLE + TEMPLATE, "cannot be combined"),
    "variable-twice": (AUTH + EXEC + VARIABLE + VARIABLE, "already rendered"),
    "variable-destination": (
        f'{AUTH}{EXEC}env_template "A" {{\n contents = "a"\n destination = "b"\n}}',
        "not allowed",
    ),
    "cache-alone": ("cache {}", "at least one listener"),
    "proxy-without-listener": (AUTH + "api_proxy {}", "at least one listener"),
    "token-without-auth": (LISTENER + "api_proxy { use_auto_auth_token = true }", "requires an auto_auth block"),
    "token-use": (AUTH + LISTENER + 'api_proxy { use_auto_auth_token = "maybe" }', 'true, false or "force"'),
    "subsystem": (AUTH + 'disable_keep_alives = ["all"]', "disable_keep_alives: unknown value"),
}
