"""Put a cluster's names into the example files of `deploy/`, which are the only templates."""

import json
import re
from collections.abc import Mapping
from pathlib import Path

from strongroom_node.cli.new_cluster.hosts import CLUSTER_PORT, Host, parse_host
from strongroom_node.cli.new_cluster.settings import ClusterSettings


def _substitute(template: str, replacements: Mapping[str, str]) -> str:
    """Replace every pattern in one pass, so that no inserted text is matched again. Each pattern must occur."""
    for pattern in replacements:
        if not re.search(pattern, template):
            raise LookupError(f"a file of deploy/ no longer contains {pattern}")
    values = list(replacements.values())
    alternatives = "|".join(f"({pattern})" for pattern in replacements)
    return re.sub(alternatives, lambda match: values[(match.lastindex or 0) - 1], template)


def _escape_path(path: Path) -> str:
    """Escape a path for an HCL string, in which `${` would start an interpolation."""
    return json.dumps(str(path), ensure_ascii=False)[1:-1].replace("${", r"\u0024{")


def render_server(template: str, settings: ClusterSettings, node: Host, directory: Path) -> str:
    """Render a node's configuration. With -local, all of its paths are below `directory`."""
    config_directory = _escape_path(directory) if settings.is_local else "/etc/strongroom"
    join_start = template.index("  retry_join {")
    join_block = template[join_start : template.index("}\n", join_start) + 2]
    replacements = {
        r"(?:  retry_join \{[^}]*\}\n)+": "".join(
            _substitute(
                join_block, {r"one\.example\.com:8200": peer.format_endpoint(), "/etc/strongroom": config_directory}
            )
            for peer in settings.nodes
        ),
        r"one\.example\.com:8200": node.format_endpoint(),
        r"one\.example\.com:8201": node.format_endpoint(CLUSTER_PORT),
        r"one\.example\.com": node.node_id,
        "/etc/strongroom": config_directory,
    }
    if len(settings.hosts) == 1:  # a node does not initialize itself with one address, which may be a balancer's
        replacements[r"\n  #.*\n(?:  retry_join \{[^}]*\}\n)+"] = ""
    if settings.is_local:
        replacements['":8200"'] = json.dumps(node.format_endpoint())
        replacements['":8201"'] = json.dumps(node.format_endpoint(CLUSTER_PORT))
        replacements["/var/lib/strongroom"] = f"{config_directory}/data"
        replacements["/var/log/strongroom"] = f"{config_directory}/logs"
    if settings.balancer_sources:
        replacements[r'\["192\.0\.2\.10/32"\]'] = json.dumps(settings.balancer_sources)
    else:
        replacements[r"  #.*\n(?:  proxy_protocol_.*\n)+\n"] = ""
    return _substitute(template, replacements)


def render_initialize(template: str, password_hash: str) -> str:
    """Render the `initialize` stanza of the Compose files, with a hash in place of the password's variable."""
    stanza = template[template.index("# The first start creates") :]
    return _substitute(stanza, {r"password +=.*": f"password_hash  = {json.dumps(password_hash)}"})


def render_haproxy(template: str, settings: ClusterSettings) -> str:
    """Render HAProxy's configuration. It sends the PROXY protocol only if the nodes expect it."""
    options = template.partition("one.example.com:8200")[2].partition("\n")[0].strip()
    servers = "".join(f"    server {node.node_id} {node.format_endpoint()} {options}\n" for node in settings.nodes)
    replacements = {r"(?:    server .*\n)+": servers, r"#\n# The PROXY protocol.*\n(?:#.*\n)+": ""}
    if not settings.balancer_sources:
        replacements[" send-proxy-v2 check-send-proxy"] = ""
    if all(node.address for node in settings.nodes):  # HAProxy then needs no /etc/resolv.conf
        replacements[r"(?:#.*\n)+resolvers dns\n(?:    .*\n)+\n"] = ""
        replacements[r"(?:    #.*\n)+    default-server resolvers .*\n"] = ""
    elif settings.balancer_sources and all(":" in source for source in settings.balancer_sources):
        replacements["resolve-prefer ipv4"] = "resolve-prefer ipv6"
    if settings.is_local:
        replacements["bind :8200"] = f"bind {parse_host(settings.balancer).format_endpoint()}"
    elif any(":" in name for name in (settings.balancer, *settings.hosts, *settings.balancer_sources)):
        replacements["bind :8200"] = "bind [::]:8200 v4v6"
    return _substitute(template, replacements)


def render_prometheus(template: str, settings: ClusterSettings) -> str:
    """Render Prometheus's configuration. The targets are quoted, so that YAML reads each as a string."""
    targets = json.dumps([node.format_endpoint() for node in settings.nodes])
    return _substitute(
        template, {"targets: .*": f"targets: {targets}", "# tls_config: .*": "tls_config: {ca_file: ca.pem}"}
    )
