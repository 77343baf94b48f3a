"""The crates that corelog depends on: their licences, that each is used, and that the tests' build shares them."""

import re
import runpy
import sys
import tomllib

import pytest

from harness.paths import ROOT
from harness.process import run

pytestmark = [pytest.mark.corelog, pytest.mark.basic]

NOTICES = ROOT / "scripts/packaging/notices.py"
#: These only select a version or a feature for another crate; Cargo.toml says why.
SELECTORS = {"idna_adapter", "reqwest"}


def test_the_notices_cover_all_linked_crates(tmp_path):
    run([sys.executable, NOTICES, tmp_path / "notices"], timeout=170)
    assert (tmp_path / "notices").read_bytes() == (ROOT / "docs/THIRD_PARTY_NOTICES.txt").read_bytes(), f"run {NOTICES}"


def test_a_licence_is_accepted_only_if_all_its_terms_are():
    is_accepted = runpy.run_path(str(NOTICES))["is_accepted"]
    assert all(map(is_accepted, ["MIT", "GPL-2.0 OR MIT", "Unlicense/MIT", "(MIT OR Apache-2.0) AND Unicode-3.0"]))
    assert not any(map(is_accepted, ["none", "GPL-3.0", "MIT AND GPL-2.0", "(GPL-2.0 OR LGPL-2.1) AND ISC"]))


@pytest.mark.parametrize("manifest", sorted(ROOT.glob("src/*/Cargo.toml")), ids=lambda path: path.parent.name)
def test_every_dependency_is_used(manifest):
    code = "".join(file.read_text() for file in manifest.parent.rglob("*.rs"))
    tables = tomllib.loads(manifest.read_text())
    names = {name for table in ("dependencies", "dev-dependencies") for name in tables.get(table, {})} - SELECTORS
    crate = lambda name: "md5" if name == "md-5" else name.replace("-", "_")
    assert [name for name in sorted(names) if not re.search(rf"\b{crate(name)}(::| as |;)", code)] == []


def test_the_tests_do_not_compile_the_release_build_again():
    def features(*packages):
        tree = run(["cargo", "tree", "--locked", "-e", "normal,build", "--prefix", "none", "-f", "{p} {f}", *packages], cwd=ROOT, timeout=170)
        return set(tree.out.replace(" (*)", "").splitlines())

    assert features() - features("--workspace", "--exclude", "corelog-clients") == set()
