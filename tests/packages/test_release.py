"""The files that release.sh has made of the binary under test, the binaries that it refuses, what it leaves out, and deb.sh's options."""

import hashlib
import json
import os
import re
from pathlib import Path

import pytest
import yaml
from harness.paths import CORELOG, ROOT, TOOLS
from harness.process import run

RELEASE = TOOLS / "release"
SCRIPT = ROOT / "scripts/packaging/release.sh"
DEB = [ROOT / "scripts/packaging/deb.sh", "--binary", CORELOG]


def released(pattern: str) -> Path:
    [file] = RELEASE.glob(pattern)
    return file


def contents(prefix: Path) -> dict[str, str]:
    """The target of each link, and the mode and digest of each file."""
    return {
        str(path.relative_to(prefix)): (
            str(path.readlink()) if path.is_symlink() else f"{path.stat().st_mode:o} {hashlib.sha256(path.read_bytes()).hexdigest()}"
        )
        for path in prefix.rglob("*")
        if path.is_symlink() or path.is_file()
    }


def test_the_checksums_cover_every_file() -> None:
    checked = run(["sha256sum", "--check", "SHA256SUMS"], cwd=RELEASE).out
    assert sorted(checked.splitlines()) == sorted(f"{file.name}: OK" for file in RELEASE.iterdir() if file.name != "SHA256SUMS")


def test_the_packages_and_the_archive_hold_the_same_files(tmp_path: Path) -> None:
    unpack = """mkdir deb rpm archive
        dpkg-deb --extract "$1" deb
        rpm2archive - <"$2" | tar -xzpC rpm
        tar -xpf "$3" -C archive --strip-components=1"""
    run(["bash", "-eo", "pipefail", "-c", unpack, "bash", released("*.deb"), released("*.rpm"), released("*.tar.gz")], cwd=tmp_path)
    archive, deb, rpm = (contents(tmp_path / prefix) for prefix in ("archive", "deb/usr", "rpm/usr"))
    assert {"bin/corelog", "bin/corelog-bench", "share/corelog/doc/THIRD_PARTY_NOTICES.txt", "share/man/man1/corelog.1.gz"} <= archive.keys()

    unit = "lib/systemd/system/corelog.service"
    assert "ExecStart=/usr/bin/corelog " in (tmp_path / "rpm/usr" / unit).read_text()
    assert rpm.pop(unit) == contents(tmp_path / "deb/lib")["systemd/system/corelog.service"]
    assert rpm == archive
    del deb["share/doc/corelog/copyright"]
    assert {name.replace("zsh/vendor-completions", "zsh/site-functions"): file for name, file in deb.items()} == archive

    for tool in "kafka-topics", "kafka-server-start.sh":
        command = ["env", "-u", "CORELOG_BIN", tmp_path / "archive/share/corelog/tools/bin" / tool, "--version"]
        assert run(command).out.endswith(run([CORELOG, "--version"]).out.removeprefix("corelog "))


def test_the_packages_ask_for_the_glibc_that_the_binary_needs() -> None:
    def newest(text: str) -> int:
        return max(map(int, re.findall(r"GLIBC_2\.(\d+)", text)))

    needed = newest(run(["objdump", "--dynamic-syms", CORELOG]).out)
    assert f"libc6 (>= 2.{needed})" in run(["dpkg-deb", "--field", released("*.deb"), "Depends"]).out
    assert newest(run(["rpm", "--query", "--requires", "--package", released("*.rpm")]).out) == needed


def test_the_bill_of_materials_has_the_crates_of_the_notices_and_their_dependencies() -> None:
    bill = json.loads(released("*.cdx.json").read_text())
    index = released("THIRD_PARTY_NOTICES.txt").read_text().split("\n\n")[1]
    assert [f"{it['name']} {it['version']}" for it in bill["components"]] == [line.split(":")[0] for line in index.splitlines()]
    uses = {it["ref"]: it["dependsOn"] for it in bill["dependencies"]}
    url = {it["name"]: it["purl"] for it in bill["components"]}
    assert url["aws-lc-sys"] in uses[url["aws-lc-rs"]] and url["aws-lc-sys"] not in uses["corelog"]
    assert {ref for refs in uses.values() for ref in refs} == {it["bom-ref"] for it in bill["components"]}


def test_the_chart_has_the_version_of_the_program_and_names_its_image() -> None:
    version, helm = run([CORELOG, "--version"]).out.split()[1], TOOLS / "kubernetes/bin/helm"
    chart = released(f"corelog-{version}.tgz")
    described = yaml.safe_load(run([helm, "show", "chart", chart]).out)
    assert described["version"] == described["appVersion"] == version
    assert re.search(rf'image: "?corelog:{version}"?$', run([helm, "template", chart]).out, re.M)


def test_without_podman_and_helm_the_rest_is_made_and_the_gaps_are_named(tmp_path: Path) -> None:
    (tmp_path / "bin").mkdir()
    for folder in filter(Path.is_dir, map(Path, os.environ["PATH"].split(":"))):
        for program in folder.absolute().iterdir():
            if program.name not in ("podman", "helm") and not os.path.lexists(tmp_path / "bin" / program.name):
                (tmp_path / "bin" / program.name).symlink_to(program)
    # It passes for the program, and is quick to compress.
    (tmp_path / "main.c").write_text(f'#include <unistd.h>\nint main(int n, char **argv) {{ return execv({json.dumps(str(CORELOG))}, argv); }}')
    run(["cc", "main.c", "-o", "corelog"], cwd=tmp_path)
    command = ["env", f"PATH={tmp_path}/bin", SCRIPT, "--binary", tmp_path / "corelog", "--output", tmp_path / "out"]
    assert "there is no bench beside" in run(command, check=False).err
    run(["cc", "main.c", "-o", "bench"], cwd=tmp_path)

    for flags, reason in ([], "podman is missing"), (["--no-images"], "helm is missing"):
        refusal = run([*command, "--complete", *flags], check=False)
        assert refusal.code == 1 and reason in refusal.err and not (tmp_path / "out").exists()
    warnings = run(command, timeout=150).err
    assert re.search("left out the images for .*: podman is missing", warnings) and "left out the chart: helm is missing" in warnings
    assert {file.name for file in (tmp_path / "out").iterdir()} == {file.name for file in RELEASE.iterdir() if file.suffix not in (".tar", ".tgz")}


@pytest.mark.parametrize(
    ("library", "symbol_version", "reason"),
    [
        ("libm.so.6", "GLIBC_2.35", "needs glibc 2.35"),
        ("libssl.so.3", "OPENSSL_3.0.0", "needs libssl.so.3"),
        (None, None, "has the version 0.0.0"),
    ],
)
def test_an_unfit_binary_is_refused(tmp_path: Path, library: str | None, symbol_version: str | None, reason: str) -> None:
    (tmp_path / "main.c").write_text('#include <stdio.h>\nvoid f(void);\nint main(void) { f(); puts("corelog 0.0.0"); }')
    (tmp_path / "f.c").write_text("void f(void) {}")
    if library:
        (tmp_path / "versions").write_text(f"{symbol_version} {{ f; }};")
        run(["cc", "-shared", "f.c", "-o", "f.so", f"-Wl,-soname={library},--version-script=versions"], cwd=tmp_path)
    run(["cc", "main.c", "f.so" if library else "f.c", "-o", "corelog"], cwd=tmp_path)
    refusal = run([SCRIPT, "--binary", tmp_path / "corelog", "--output", tmp_path / "out"], check=False)
    assert refusal.code == 1 and reason in refusal.err
    assert not (tmp_path / "out").exists()


def test_options_shape_the_debian_package_and_install_it(tmp_path: Path) -> None:
    for name, script in {"dpkg": 'echo "dpkg $*"', "sudo": 'exec "$@"'}.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / name).chmod(0o755)
    fields = ["--deb-version=9.1-2", "--maintainer", "Ops <ops@example.invalid>", "--section", "admin", "--multiarch", "foreign"]
    command = [*DEB, *fields, "-o", "new/folder", "--fast", "-Zgz", "--install", "--offline", "-v", "--color", "never"]
    package, installed = run(command, cwd=tmp_path, env=os.environ | {"PATH": f"{tmp_path}:{os.environ['PATH']}"}, timeout=170).out.splitlines()
    assert Path(package).parent == tmp_path / "new/folder" and installed == f"dpkg --install {package}"
    control = run(["dpkg-deb", "--field", package]).out.splitlines()
    assert {"Version: 9.1-2", "Maintainer: Ops <ops@example.invalid>", "Section: admin", "Multi-Arch: foreign"} <= set(control)
    assert "data.tar.gz" in run(["ar", "t", package]).out


@pytest.mark.parametrize("option", ["--unknown", "stray", "--section", "--multiarch=all", "--compress-type=rar", "--target=wasm32-wasip1"])
def test_a_wrong_option_of_the_debian_package_is_named(option: str) -> None:
    refusal = run([*DEB, option], check=False)
    assert refusal.code == 2 and option.split("=")[0] in refusal.err.splitlines()[0]
