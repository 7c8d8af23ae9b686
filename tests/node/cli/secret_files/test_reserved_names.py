"""The one list of variables that control programs."""

import re
import subprocess
from pathlib import Path

import pytest

from strongroom_node.cli.secret_files import reserved_names
from strongroom_node.cli.secret_files.reserved_names import find_effect

ORDINARY = """
    LD_SDK_KEY LD_CLIENT_SIDE_ID LD_ENV RUBYGEMS_API_KEY RUBY_VERSION UV_PUBLISH_TOKEN UV_INDEX_CORP_PASSWORD
    TRUST_PROXY BEHIND_PROXY BUNDLE_ID BUNDLE_GITHUB__COM LESSONS_API_KEY LESSON_URL PYTHONDONTWRITEBYTECODE
    PYTHONUNBUFFERED PYTHON_VERSION PERLEGO_URL BASHO_HOST TCL_TV_ID JAVA_SERVICE_URL MONO_WEBHOOK_URL JULIA_EMAIL
    SECURE_HSTS_PRELOAD SLACK_SLASH_COMMAND MONGO_OPTS ENABLE_EDITOR ONCALL_PAGER MEDIA_LIBRARY_PATH YARN_NPM_AUTH_TOKEN
    POETRY_PYPI_TOKEN_PYPI DENO_DEPLOY_TOKEN ANSIBLE_VAULT_PASSWORD GIT_SSH_PRIVATE_KEY DOTNET_ENVIRONMENT get rm pc
    BOT_COMMAND DB_CONNECTION_OPTS FZF_VERSION
"""
RESERVED = """
    LD_AUDIT LD_LIBRARY_PATH RUBYLIB RUBYGEMS_GEMDEPS UV_INDEX_URL UV_PYTHON ALL_PROXY GLOBAL_AGENT_HTTP_PROXY
    npm_config_proxy BUNDLE_GEMFILE BUNDLE_BUILD__PG LESSOPEN PYTHONWARNINGS PYTHONSTARTUP PERL5LIB BASHOPTS JAVA_OPTS
    ES_JAVA_OPTS MAVEN_OPTS PROMPT_COMMAND BORG_PASSCOMMAND GIT_PROXY_COMMAND GIT_EDITOR GIT_PAGER GIT_CONFIG_KEY_0
    ANSIBLE_VAULT_PASSWORD_FILE VAULT_TOKEN VAULT_CLIENT_KEY UWSGI_SUBSCRIBE_KEY FLASK_APP FLASK_DEBUG RM CONFIG_SHELL
    SHOP_OPTS ACTIVEMQ_OPTS JMX_OPTS HDFS_NAMENODE_OPTS CUCUMBER_OPTS CONFIGURE_OPTS MAKE_OPTS SSH_OPTS COMMAND
    SSH_COMMAND SSH_ORIGINAL_COMMAND WALG_STREAM_CREATE_COMMAND PYTHON_BUILD_MIRROR_URL PYTHON_EXECUTABLE
    PYTHONNET_PYDLL RUBY_CRASH_REPORT RUBY_BUILD_MIRROR_URL PERLBREW_ROOT JAVA_BINDIR RAILS_EDITOR pop3_proxy
"""


def test_credentials_and_unrelated_words_are_not_reserved():
    assert [name for name in ORDINARY.split() if find_effect(name)] == []


def test_similar_names_that_control_programs_are_reserved():
    assert [name for name in RESERVED.split() if not find_effect(name)] == []


@pytest.mark.integration
def test_every_variable_in_the_built_in_rules_of_make_is_reserved():
    database = subprocess.run(["make", "-pf", "/dev/null"], env={}, capture_output=True, text=True, check=False).stdout
    names = set(re.findall(r"\$\(([A-Z]\w+)\)", database))
    assert "RM" in names
    assert [name for name in names if not find_effect(name)] == []


def test_web_ui_has_the_same_lists():
    script = (Path(reserved_names.__file__).parents[2] / "ui/pages/kv/formats/reserved_names.js").read_text()
    assert {name: text.split() for name, text in re.findall(r"const (\w+) = `([^`]*)`", script)} == {
        "PATTERNS": " ".join(reserved_names.PATTERNS.values()).split(),
        "STRICT_PREFIXES": [f"{prefix}*" for prefix in reserved_names.STRICT_PREFIXES],
        "BUILD_VARIABLES": reserved_names.BUILD_VARIABLES.split(),
        "DATA_PATTERNS": reserved_names.DATA_PATTERNS.split(),
    }
