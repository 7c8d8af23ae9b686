"""The GitHub workflows, which cannot run locally, are at least valid."""

import subprocess

import pytest
from support.servers.conda import find_program
from support.servers.debian import PROJECT

pytestmark = [pytest.mark.interop, pytest.mark.integration]


def test_actionlint_accepts_the_workflows():
    workflows = sorted(PROJECT.glob(".github/workflows/*.yml"))
    assert workflows
    subprocess.run([find_program("actionlint", "actionlint"), *workflows], check=True)
