"""Runs a command under a container runtime's seccomp profile, through libseccomp: seccomp_profile.py PROFILE COMMAND..."""

import ctypes
import json
import os
import struct
import sys

ALLOW, ERRNO = 0x7FFF0000, 0x00050000
OPERATORS = {"SCMP_CMP_EQ": 4, "SCMP_CMP_MASKED_EQ": 7}


def load(profile):
    library = ctypes.CDLL("libseccomp.so.2")
    library.seccomp_init.restype = ctypes.c_void_p
    rules = ctypes.c_void_p(library.seccomp_init(ERRNO | profile["defaultErrnoRet"]))
    for rule in profile["syscalls"]:
        assert rule["action"] == "SCMP_ACT_ALLOW"
        tests = [struct.pack("IIQQ", a["index"], OPERATORS[a["op"]], a["value"], a.get("valueTwo", 0)) for a in rule.get("args", [])]
        for name in rule["names"]:
            # Runtimes skip the names that their libseccomp does not know.
            if (number := library.seccomp_syscall_resolve_name(name.encode())) >= 0:
                assert library.seccomp_rule_add_array(rules, ALLOW, number, len(tests), b"".join(tests)) == 0
    assert library.seccomp_load(rules) == 0


if __name__ == "__main__":
    with open(sys.argv[1]) as file:
        load(json.load(file))
    os.execvp(sys.argv[2], sys.argv[2:])
