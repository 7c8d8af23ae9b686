"""Describe what is installed in a tree, in CycloneDX format."""

import json
import re
from collections.abc import Iterator
from importlib.metadata import Distribution, distributions
from pathlib import Path
from typing import Any
from urllib.parse import quote

Component = dict[str, Any]

_CPE_PRODUCTS = {
    "bzip2": "bzip:bzip2",
    "libexpat": "libexpat_project:libexpat",
    "liblzma": "tukaani:xz",
    "libzlib": "zlib:zlib",
    "openssl": "openssl:openssl",
    "python": "python:python",
    "zstd": "facebook:zstandard",
}
"""Scanners find the advisories of C libraries by their CPE, not by conda's package URL."""


def build_sbom(site_packages: Path, conda_records: list[dict[str, Any]]) -> dict[str, Any]:
    """Return the SBOM of conda's packages and of the distributions in `site_packages`."""
    components = {record["name"]: _describe_conda_package(record) for record in conda_records}
    for distribution in distributions(path=[str(site_packages)]):
        component = _describe_distribution(distribution)
        components[component["name"]] = component
    application = components.pop("strongroom") | {"type": "application"}
    del application["purl"]  # it is not published on PyPI
    return {
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": {"component": application},
        "components": [components[name] for name in sorted(components)],
    }


def _describe_conda_package(record: dict[str, Any]) -> Component:
    name = record["name"]
    version = record["version"]
    component = {
        "type": "library",
        "name": name,
        "version": version,
        "purl": f"pkg:conda/{name}@{version}?build={record['build']}&channel=conda-forge&subdir={record['subdir']}",
        "hashes": [{"alg": "SHA-256", "content": record["sha256"]}],
        "licenses": [{"license": {"name": record["license"]}}],
    }
    if name in _CPE_PRODUCTS:
        component["cpe"] = f"cpe:2.3:a:{_CPE_PRODUCTS[name]}:{version}:*:*:*:*:*:*:*"
    return component


def _describe_pypi_release(name: str, version: str) -> Component:
    name = re.sub(r"[-_.]+", "-", name).lower()
    return {"type": "library", "name": name, "version": version, "purl": f"pkg:pypi/{name}@{quote(version)}"}


def _describe_distribution(distribution: Distribution) -> Component:
    component = _describe_pypi_release(distribution.name, distribution.version)
    component["licenses"] = _read_licenses(distribution)
    bundled = {(each["name"], each.get("version", "")): each for each in _list_bundled_components(distribution)}
    if bundled:
        component["components"] = [bundled[key] for key in sorted(bundled)]
    return component


def _read_licenses(distribution: Distribution) -> list[dict[str, Any]]:
    metadata = distribution.metadata
    if expression := metadata.get("License-Expression"):
        return [{"expression": expression}]
    names = [line.split(" :: ")[-1] for line in metadata.get_all("Classifier", []) if line.startswith("License ::")]
    return [{"license": {"name": name}} for name in names or metadata.get("License", "").strip().splitlines()[:1]]


def _list_bundled_components(distribution: Distribution) -> Iterator[Component]:
    """Yield the libraries that a wheel declares (PEP 770), such as the OpenSSL inside `cryptography`."""
    for file in distribution.files or ():
        if file.match("*.dist-info/sboms/*.json"):
            for component in json.loads(file.read_text()).get("components", ()):
                yield {
                    key: component[key]
                    for key in ("type", "name", "version", "purl", "cpe", "licenses")
                    if key in component
                }
        elif file.match("_vendor/vendor.txt"):
            for name, version in re.findall(r"(\S+)==(\S+)", file.read_text()):
                yield _describe_pypi_release(name, version)
