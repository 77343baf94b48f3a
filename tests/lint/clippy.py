#!/usr/bin/env python3
"""Clippy on new code, tests too: fails on any finding beyond those of older code in clippy-known.txt, a list that only shrinks.

With `--built`, Cargo repeats the findings of a build with rustc-with-clippy.sh instead of checking again."""

import json
import subprocess
import sys
from collections import Counter, defaultdict
from pathlib import Path

HERE = Path(__file__).resolve().parent
# corelog-clients would build librdkafka.
PACKAGES = ("--workspace", "--exclude=corelog-clients")


def findings(output):
    """The distinct messages by `file lint`. The library is checked twice, with and without its tests."""
    found = defaultdict(dict)
    for message in filter(None, (json.loads(line).get("message") for line in output.splitlines())):
        if span := next((span for span in message["spans"] if span["is_primary"]), None):
            lint = (message["code"] or {}).get("code", message["level"])
            found[f"{span['file_name']} {lint}"][span["byte_start"]] = message["rendered"]
    return found


def main():
    action = ("build", "--bins", "--tests") if sys.argv[1:] == ["--built"] else ("clippy", "--all-targets")
    command = ["cargo", *action, *PACKAGES, "--message-format=json"]
    clippy = subprocess.run(command, cwd=HERE.parents[1], stdout=subprocess.PIPE, text=True)
    known = Counter((HERE / "clippy-known.txt").read_text().splitlines())
    found = findings(clippy.stdout)
    assert clippy.returncode or not known or any(" clippy::" in key for key in found), "Clippy did not run"
    new = {key: messages for key, messages in found.items() if len(messages) > known[key]}
    for key, messages in new.items():
        print(f"{key}: {len(messages)} findings, {known[key]} known", *messages.values(), sep="\n")
    return clippy.returncode or bool(new)


if __name__ == "__main__":
    sys.exit(main())
