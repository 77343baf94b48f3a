"""The options of deb.sh. Releases up to 0.2.0 passed them to cargo-deb 3.8, so they have its names."""

import os
from pathlib import Path

import pytest
from harness.paths import CORELOG, ROOT
from harness.process import run

DEB = [ROOT / "scripts/packaging/deb.sh", "--binary", CORELOG]
WITHOUT_EFFECT = """--locked --frozen --offline -vv --color never --strip --rsyncable --no-dbgsym --no-separate-debug-symbols
    --compress-debug-symbols --compress-debug-sections=zstd --no-compress-debug-symbols -F a --all-features --no-default-features
    --override-lto fat --override-debug none --manifest-path Cargo.toml -- --jobs 1""".split()


def test_the_options_shape_the_package_and_install_it(tmp_path):
    for name, script in {"dpkg": 'echo "dpkg $*"', "sudo": 'exec "$@"'}.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / name).chmod(0o755)
    fields = ["--deb-version=9.1-2", "--maintainer", "Ops <ops@example.invalid>", "--section", "admin", "--multiarch", "foreign"]
    command = [*DEB, *fields, "-o", "new/folder", "--fast", "-Zgz", "--install", *WITHOUT_EFFECT]
    package, installed = run(command, cwd=tmp_path, env=os.environ | {"PATH": f"{tmp_path}:{os.environ['PATH']}"}, timeout=170).out.splitlines()
    assert Path(package).parent == tmp_path / "new/folder" and installed == f"dpkg --install {package}"
    control = run(["dpkg-deb", "--field", package]).out.splitlines()
    assert {"Version: 9.1-2", "Maintainer: Ops <ops@example.invalid>", "Section: admin", "Multi-Arch: foreign"} <= set(control)
    assert "data.tar.gz" in run(["ar", "t", package]).out


@pytest.mark.parametrize("option", ["--unknown", "--section", "--multiarch=all", "--compress-type=rar", "--target=wasm32-wasip1"])
def test_a_wrong_option_is_named(option):
    refusal = run([*DEB, option], check=False)
    assert refusal.code == 2 and option.split("=")[0] in refusal.err.splitlines()[0]
