#!/usr/bin/env python3
"""Writes docs/THIRD_PARTY_NOTICES.txt: the licences of the crates that are linked into corelog and its bench.

Fails if a crate has a licence that is not accepted. With a file as argument, writes there instead."""

import json
import re
import subprocess
import sys
from collections import defaultdict
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
TARGETS = ("x86_64-unknown-linux-gnu", "aarch64-unknown-linux-gnu")
#: MPL-2.0 binds only the crate's own files, and the notice says where their source is.
ACCEPTED = {"Apache-2.0", "BSD-2-Clause", "BSD-3-Clause", "ISC", "MIT", "MPL-2.0+", "Unicode-3.0", "Zlib"}
NOTICE_FILE = re.compile(r"(licen[cs]e|copying|copyright|notice|unlicense)", re.I)
#: C libraries that a crate bundles. Their other directories, such as programs under the GPL, are not compiled.
BUNDLED = {"aws-lc-sys": "aws-lc", "glommio": "liburing", "lz4-sys": "liblz4/lib", "zstd-sys": "zstd"}
#: zstd and liburing offer a choice, of which corelog takes BSD and MIT.
NOT_CHOSEN = {"zstd/COPYING", "liburing/COPYING", "liburing/COPYING.GPL"}
APACHE = "The Apache License, Version 2.0, whose text is in the file LICENSE."
HEAD = """corelog contains the Rust crates below, and the C libraries that they bundle. The source code of each is
available under its name and version at https://crates.io. scripts/packaging/notices.py writes this file.
"""


@dataclass(frozen=True, order=True)
class Crate:
    name: str
    version: str
    licence: str
    authors: str
    directory: Path


def cargo(*arguments: str) -> str:
    return subprocess.run(["cargo", *arguments, "--locked"], cwd=ROOT, check=True, stdout=subprocess.PIPE, text=True).stdout


def dependency_tree() -> list[tuple[int, str, str]]:
    """The depth, name and version of each linked crate, with its dependencies after it."""
    # `cargo metadata` alone would count the dependencies that only the tests' features enable.
    tree = cargo("tree", "-p", "corelog", "-p", "bench", "-e", "normal,no-proc-macro", "--prefix", "depth", *(f"--target={it}" for it in TARGETS))
    return [(int(depth), name, version) for depth, name, version in re.findall(r"^(\d+)(\S+) v(\S+)", tree, re.M)]


def linked_crates() -> list[Crate]:
    linked = {(name, version) for _, name, version in dependency_tree()}
    packages = json.loads(cargo("metadata", "--format-version=1", *(f"--filter-platform={it}" for it in TARGETS)))["packages"]
    return sorted(
        Crate(it["name"], it["version"], it["license"] or "none", ", ".join(it["authors"]), Path(it["manifest_path"]).parent)
        for it in packages
        if it["source"] and (it["name"], it["version"]) in linked
    )


def is_accepted(expression: str) -> bool:
    """For an SPDX expression whose parentheses hold only choices."""
    return all(ACCEPTED & set(re.split(r" OR | ?/ ?", term.strip("()"))) for term in expression.split(" AND "))


def texts_of(crate: Crate) -> list[str]:
    directories = [crate.directory] + ([crate.directory / BUNDLED[crate.name]] if crate.name in BUNDLED else [])
    files = [file for directory in directories for file in sorted(directory.iterdir()) if NOTICE_FILE.match(file.name)]
    files = [file for file in files if file.is_file() and str(file.relative_to(crate.directory)) not in NOT_CHOSEN]
    texts = ["\n".join(map(str.rstrip, file.read_text(encoding="utf-8", errors="replace").splitlines())).strip("\n") for file in files]
    texts = [APACHE if text.split()[:4] == ["Apache", "License", "Version", "2.0,"] and len(text) < 12_000 else text for text in texts]
    if not any(file.parent == crate.directory for file in files):
        texts.append(f"The crate has no licence file. Its manifest names {crate.licence}, and as authors: {crate.authors}.")
    return texts


def render(crates: list[Crate]) -> str:
    users: dict[str, list[str]] = defaultdict(list)
    for crate in crates:
        for text in dict.fromkeys(texts_of(crate)):
            users[text].append(f"{crate.name} {crate.version}")
    index = "".join(f"{crate.name} {crate.version}: {crate.licence}\n" for crate in crates)
    return f"{HEAD}\n{index}" + "".join(f"\n{'=' * 80}\n{', '.join(names)}\n\n{text}\n" for text, names in users.items())


def main() -> None:
    crates = linked_crates()
    if refused := [f"{crate.name} ({crate.licence})" for crate in crates if not is_accepted(crate.licence)]:
        sys.exit(f"these licences are not accepted: {', '.join(refused)}")
    Path(sys.argv[1] if sys.argv[1:] else ROOT / "docs/THIRD_PARTY_NOTICES.txt").write_text(render(crates), encoding="utf-8")


if __name__ == "__main__":
    main()
