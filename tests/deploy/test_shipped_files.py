"""Every file in `deploy/` has a test that runs it as shipped, with only addresses and paths replaced."""

from pathlib import Path

TESTS = Path(__file__).resolve().parents[1]
DEPLOY = TESTS.parent / "deploy"

FILES_BY_TEST = {
    "deploy/test_alerts.py": "monitoring/dashboard.json",  # its queries, without Grafana
    "deploy/test_balancers.py": "balancers/haproxy.cfg balancers/nginx.conf",
    "deploy/orchestrators/test_compose.py": """
        compose/raft.yml compose/postgresql.yml compose/mysql.yml mysql/grants.sql
        compose/config/haproxy.cfg compose/config/initialize.hcl compose/config/node.hcl
    """,
    "deploy/orchestrators/test_helm.py": "helm/values-raft.yml helm/values-postgresql.yml",
    "deploy/orchestrators/test_helm_takeover.py": "helm/values-takeover.yml helm/values-recovery.yml helm/recovery.hcl",
    "deploy/test_host_updates.py": "systemd/needrestart.conf",
    "deploy/test_container.py": "container/Containerfile container/entrypoint.sh container/healthcheck.sh",
    "deploy/test_monitoring.py": "monitoring/prometheus.yml monitoring/rules.yml monitoring/rules_test.yml",
    "deploy/test_new_cluster.py": """
        systemd/install.sh systemd/server.hcl systemd/strongroom.service systemd/strongroom-diagnose systemd/sysusers.conf
    """,
    "deploy/test_patroni.py": "postgresql/patroni.yml",
    "deploy/test_postgresql.py": "postgresql/schema.sql postgresql/grants.sql",
    "deploy/test_supervision.py": """
        systemd/strongroom-backup.service systemd/strongroom-backup.sh systemd/strongroom-backup.timer
    """,
    "interop/terraform/test_example.py": "terraform/former_example.tf",
    "interop/terraform/test_teams.py": "terraform/main.tf terraform/people.tf terraform/applications.tf",
    "interop/terraform/test_teams_file.py": """
        terraform/declaration/main.tf terraform/declaration/checks.tf terraform/declaration/yaml.tf
    """,
    "packaging/test_tutorials.py": "terraform/.gitignore",
}
"""Markdown files need no entry: the tests of the manual and the runbooks find them."""


def test_every_deployment_file_is_assigned_to_a_test():
    shipped = {str(path.relative_to(DEPLOY)) for path in DEPLOY.rglob("*") if path.is_file() and path.suffix != ".md"}
    tested = {name for names in FILES_BY_TEST.values() for name in names.split()}
    assert shipped == tested, "write a test that runs each new file, and add it to FILES_BY_TEST"


def test_every_assigned_test_exists():
    assert [name for name in FILES_BY_TEST if not (TESTS / name).is_file()] == []
