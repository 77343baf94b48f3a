#!/usr/bin/env python3
"""Prints a CycloneDX bill of materials: the crates that are linked into corelog on either architecture."""

import json
import re
import sys
import tomllib
from collections import defaultdict
from urllib.parse import quote

sys.dont_write_bytecode = True  # keeps the checkout clean
from notices import BUNDLED, ROOT, Crate, dependency_tree, linked_crates

PRODUCT = "corelog"


def package_url(name: str, version: str) -> str:
    return f"pkg:cargo/{name}@{quote(version)}"


def component(crate: Crate, checksum: str) -> dict[str, object]:
    url = package_url(crate.name, crate.version)
    entry: dict[str, object] = {
        "type": "library",
        "bom-ref": url,
        "name": crate.name,
        "version": crate.version,
        "purl": url,
        # Older crates separate their choices with a slash, which SPDX does not know.
        "licenses": [{"expression": re.sub(" ?/ ?", " OR ", crate.licence)}],
        "hashes": [{"alg": "SHA-256", "content": checksum}],
    }
    if crate.name in BUNDLED:
        entry["components"] = [{"type": "library", "name": BUNDLED[crate.name].split("/")[0]}]
    return entry


def dependencies(crates: list[Crate]) -> list[dict[str, object]]:
    """The crates of the workspace count as one, the product."""
    third_party = {package_url(crate.name, crate.version) for crate in crates}
    used: dict[str, set[str]] = defaultdict(set)
    path: list[str] = []
    for depth, name, version in dependency_tree():
        url = package_url(name, version)
        path[depth:] = [url if url in third_party else PRODUCT]
        if url in third_party:
            used[path[-2]].add(url)
    return [{"ref": ref, "dependsOn": sorted(used[ref])} for ref in [PRODUCT, *sorted(third_party)]]


def main() -> None:
    workspace = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]
    locked = tomllib.loads((ROOT / "Cargo.lock").read_text())["package"]
    checksums = {(it["name"], it["version"]): it.get("checksum") for it in locked}
    crates = linked_crates()
    product = {"type": "application", "bom-ref": PRODUCT, "name": PRODUCT, "version": workspace["version"]}
    bill = {
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": {"component": product | {"licenses": [{"expression": workspace["license"]}]}},
        "components": [component(crate, checksums[crate.name, crate.version]) for crate in crates],
        "dependencies": dependencies(crates),
    }
    print(json.dumps(bill, indent=2))


if __name__ == "__main__":
    main()
