"""The manual against the program: links, generated pages, figures, and commands as they are printed."""

import os
import re
import sys

import pytest
import yaml

from harness import manual
from harness.paths import CORELOG, ROOT, TOOLS
from harness.process import run

pytestmark = pytest.mark.corelog

DOCS = ROOT / "docs"
FILES = manual.project_files()
#: The links of the compatibility template are checked in the page that is made from it.
PAGES = [path for path in FILES if path.suffix == ".md" and path != ROOT / "tests" / "compat" / "page.md"]

#: `cargo run --release`, already built and with its data elsewhere.
START_NODE = """
(cd "$(mktemp -d)" && exec corelog) >&2 &
until (exec 3<>/dev/tcp/127.0.0.1/9092) 2>/dev/null; do kill -0 $!; sleep 0.1; done
"""
UNTIL_STOPPED = "while pgrep -x corelog >/dev/null; do sleep 0.1; done\n"


@pytest.fixture
def shell(tmp_path):
    """Runs a script up to its first failure and returns its output lines. It has its own network and process namespaces,
    so port 9092 is free, kafka-server-stop.sh sees only its brokers, and nothing outlives it."""
    (tmp_path / "corelog").symlink_to(CORELOG)
    env = {**os.environ, "CORELOG_BIN": str(CORELOG), "PATH": f"{tmp_path}:{os.environ['PATH']}", "TMPDIR": str(tmp_path)}

    def execute(script):
        isolated = ["unshare", *(["--map-root-user"] if os.geteuid() else []), "--net", "--pid", "--fork", "--mount-proc", "--kill-child"]
        done = run([*isolated, "bash", "-eo", "pipefail", "-c", "ip link set lo up\n" + script], timeout=150, check=False, cwd=ROOT, env=env)
        assert done.code == 0, f"{script}\n{done.out}\n{done.err}"
        return done.out.splitlines()

    return execute


def commands(page, label):
    return "".join(manual.blocks(page, f"sh {label}"))


def assert_none_missing(findings):
    text = "\n".join(findings)
    assert not text, f"these do not exist:\n{text}"


def test_every_link_and_anchor_resolves():
    assert_none_missing(f"{page}: {link}" for page in PAGES for link in manual.links(page) if not manual.resolves(link, page))


def test_the_link_check_finds_missing_files_and_headings(tmp_path):
    page = tmp_path / "page.md"
    page.write_text("# A `b.c`\n# A b.c\n```sh\n# comment [x](code.md)\n```\n[`ok`](#a-bc) [ok](page.md#a-bc-1) [x](#comment) [x](gone.md)\n")
    assert [link for link in manual.links(page) if not manual.resolves(link, page)] == ["#comment", "gone.md"]


def test_pages_named_in_code_and_paths_named_in_pages_exist():
    texts = ((file, file.read_text(errors="replace")) for file in FILES)
    named = [(file, name) for file, text in texts if ".md" in text for name in manual.NAMED_PAGE.findall(text)]
    named += [(page, name) for page in PAGES for name in manual.NAMED_PATH.findall(page.read_text()) if not manual.resolves(name, page)]
    assert any(file.suffix == ".rs" for file, _ in named)
    assert_none_missing(f"{file}: {name}" for file, name in named if not manual.resolves(name, ROOT / "README.md"))


def test_sections_named_in_messages_exist():
    """Messages name a section as `"Its heading" in PAGE`, possibly across a line break of the string."""
    texts = (re.sub(r"\\\n *", "", file.read_text()).replace('\\"', '"') for file in FILES if file.suffix == ".rs")
    named = [found for text in texts for found in re.findall(r'"([^"\n]+)" in ' + manual.NAMED_PAGE.pattern, text)]
    assert named
    assert_none_missing(f"{page}: {title}" for title, page in named if f"# {title}\n" not in (ROOT / page).read_text())


def test_each_row_of_the_durability_table_names_scenarios_that_exist():
    parts = (DOCS / "concepts" / "DURABILITY.md").read_text(), (ROOT / "tests" / "README.md").read_text().split("## Durability")[1]
    table, tests = (re.findall(r"^\| (\d+) \|(.*)", part, re.MULTILINE) for part in parts)
    named = [(row, *name) for row, text in tests for name in re.findall(r"`([\w/]+\.py)::(\w+)`", text)]
    assert table and {row for row, _ in table} == {row for row, *_ in named}
    assert_none_missing(name for _, file, name in named if f"def {name}(" not in (ROOT / "tests" / "scenarios" / file).read_text())


def test_the_index_lists_every_page():
    index = DOCS / "README.md"
    listed = {(DOCS / link.partition("#")[0]).resolve() for link in manual.links(index)}
    assert set(DOCS.rglob("*.md")) - listed == {index}


def test_folders_and_titles_agree_with_the_index():
    for part in (DOCS / "README.md").read_text().split("\n## ")[1:]:
        folder = part.split("\n")[0].lower()
        for title, link in re.findall(r"^- \[(.*?)\]\((.*?)\)", part, re.MULTILINE):
            assert (DOCS / link).read_text().startswith(f"# {title}\n"), link
            assert link.startswith(f"{folder}/") or link == "CHANGELOG.md" or folder == "for contributors", link


def test_every_alert_names_its_remedy():
    groups = yaml.safe_load((ROOT / "tuning/prometheus/corelog-alerts.yml").read_text())["groups"]
    remedies = [rule["annotations"]["runbook_url"] for group in groups for rule in group["rules"]]
    assert remedies
    assert_none_missing(remedy for remedy in remedies if not manual.resolves(remedy, ROOT / "README.md"))


def test_the_checklist_names_the_alerts_that_page():
    groups = yaml.safe_load((ROOT / "tuning/prometheus/corelog-alerts.yml").read_text())["groups"]
    critical = {rule["alert"] for group in groups for rule in group["rules"] if rule["labels"]["severity"] == "critical"}
    section = (DOCS / "deploy" / "CHECKLIST.md").read_text().split("## Alerts that should page")[1]
    assert set(re.findall(r"`([A-Z]\w+)`", section)) == critical


def test_every_link_of_the_site_resolves(tmp_path):
    run([sys.executable, ROOT / "scripts/dev/manual-site.py", tmp_path], env={"PATH": f"{TOOLS}/mdbook/bin:{os.environ['PATH']}"})

    def exists(link, page):
        name, _, anchor = link.partition("#")
        file = page.parent / name if name else page
        return file.exists() and (not anchor or f'id="{anchor}"' in file.read_text())

    links = [(link, page) for page in tmp_path.rglob("*.html") for link in re.findall(r'<(?:a href|img src)="([^":]+)"', page.read_text())]
    assert links and list(tmp_path.glob("searchindex*"))
    assert_none_missing(f"{page}: {link}" for link, page in links if not exists(link, page))


def test_the_compatibility_page_has_the_text_of_its_template():
    parts = re.split(r"@[A-Z]+@", (ROOT / "tests" / "compat" / "page.md").read_text())
    page = (DOCS / "reference" / "COMPATIBILITY.md").read_text()
    assert re.fullmatch(".*".join(map(re.escape, parts)), page, re.DOTALL), "edit the template, and run scripts/dev/compat.sh"


def test_the_reference_is_what_the_program_generates(tmp_path):
    run([sys.executable, str(ROOT / "scripts/dev/reference.py"), str(tmp_path)])
    assert set(os.listdir(tmp_path)) == {page.name for page in (DOCS / "reference").iterdir() if "Generated by" in page.read_text()}
    for page in tmp_path.iterdir():
        assert (DOCS / "reference" / page.name).read_text().splitlines() == page.read_text().splitlines(), "run scripts/dev/reference.py"


def test_metrics_named_in_pages_exist():
    reference = (DOCS / "reference" / "METRICS.md").read_text()
    named = [(page, name) for page in PAGES for name in re.findall(r"`((?:corelog|kafka)_\w+)[`{*]", page.read_text())]
    assert_none_missing(f"{page}: {name}" for page, name in named if f"`{name}" not in reference)


def test_the_sizing_examples_show_the_real_output(shell):
    for example in manual.blocks("docs/deploy/SIZING.md", "console"):
        command, *shown = example.replace("\\\n", "").removesuffix("...\n").splitlines()
        assert shell(command.removeprefix("$ "))[: len(shown)] == shown


def test_sizing_uses_the_published_cpu_figures():
    source = (ROOT / "src" / "cli" / "src" / "tools" / "size" / "cpu.rs").read_text()
    used = {figure for figure in re.findall(r"\d+\.\d+", source) if not figure.endswith(".0")}
    assert used and used - set(re.findall(r"\d+\.\d+", (DOCS / "deploy" / "SIZING.md").read_text())) == set()


def test_no_command_block_of_the_readme_is_left_untested():
    openings = [opening for opening, _ in manual.FENCED.findall((ROOT / "README.md").read_text())]
    assert openings == ["sh build", "sh first-records", "sh cluster"]
    # These two are what builds the binary under test and runs this file.
    assert [line.split("#")[0].strip() for line in commands("README.md", "build").splitlines()] == ["cargo run --release", "./scripts/test.sh"]


def test_the_first_records_of_the_readme(shell):
    assert {"one", "two"} <= set(shell(START_NODE + commands("README.md", "first-records")))


def test_the_cluster_of_the_readme(shell):
    start, others = commands("README.md", "cluster").split("\n", 1)
    ready = 'until grep -qs Ctrl-C "$TMPDIR/out"; do kill -0 $!; sleep 0.1; done\n'
    lines = shell(f'({start}\n) >"$TMPDIR/out" &\n{ready}{others}')
    assert sum(bool(re.search(r"Isr: \d,\d,\d", line)) for line in lines) == 3, lines


def test_the_first_steps_and_the_commands_that_build_on_them(shell):
    pages = "start/FIRST_STEPS operate/CONFIGURATION build/RETENTION build/GROUPS build/SHARE build/TRANSACTIONS operate/MONITORING".split()
    pages += ["build/STREAMS", "concepts/DURABILITY", "recover/TROUBLESHOOTING"]
    lines = shell(START_NODE + commands("README.md", "first-records") + "".join(commands(f"docs/{page}.md", "running-node") for page in pages))
    assert {"alice\tbook", "bob\tlamp", "hello"} <= set(lines)
    manual.assert_shows("docs/start/FIRST_STEPS.md", "running-node", "\n".join(lines))
    assert lines[-1].split() == ["billing", "purchases", "0", "1"], "the stuck consumer has skipped one record"


def test_a_node_with_a_properties_file(shell):
    lines = shell(commands("docs/start/FIRST_STEPS.md", "bare-metal-walk") + UNTIL_STOPPED)
    assert [line for line in lines if line in ("AAA", "BBB")] == ["AAA", "BBB"]


def test_a_large_record_end_to_end(shell):
    assert shell(START_NODE + commands("docs/build/LARGE_RECORDS.md", "large-records"))[-1] == "10000001"


def test_the_schema_tools(shell):
    start = START_NODE.replace("exec corelog", "exec corelog --override corelog.registry.listener=127.0.0.1:8081").replace("9092", "8081")
    assert shell(start + commands("docs/build/SCHEMA_TOOLS.md", "schema-tools"))[-1] == '{"item":"book"}'


def test_the_secured_node(shell):
    assert "hello" in shell(commands("docs/secure/SECURITY.md", "secured-node") + UNTIL_STOPPED)
