"""Scenarios with the marker `basic` run wherever Rust and Python are installed, without root (tests/README.md)."""

import sys
from pathlib import Path

from .paths import CORELOG, ROOT

#: What a minimal Debian has, beside the compiler.
PROGRAMS = {"bash", "cargo", "env", "prlimit", "setpriv", "sh", "taskset"}
#: Whether the current scenario is a basic one.
is_running = False


def covers(item):
    """A file with the marker may also have scenarios that need more."""
    markers = {marker.name for marker in item.iter_markers()}
    return "basic" in markers and not markers & {"container", "karapace", "long", "loop_mount"}


def _refuse_other_programs(event, arguments):
    if event == "subprocess.Popen" and is_running:
        argv = list(map(str, arguments[1]))
        program = Path(argv[argv.index("--") + 1] if argv[0] == "setpriv" else argv[0])
        is_ours = program.resolve() in (CORELOG.resolve(), Path(sys.executable).resolve()) or ROOT / "scripts" in program.parents
        assert is_ours or program.name in PROGRAMS, f"a scenario with the marker `basic` must not need {program}"


sys.addaudithook(_refuse_other_programs)
