"""The Terraform files have the canonical format."""

from pathlib import Path

import pytest
from support.harness.manual import PROJECT

pytestmark = pytest.mark.interop

MODULE = PROJECT / "deploy/terraform"


def test_all_terraform_files_are_formatted(initialized_terraform):
    directories = (MODULE, Path(__file__).parent)
    assert initialized_terraform.run("fmt", "-check", "-diff", "-recursive", *map(str, directories)) == ""
