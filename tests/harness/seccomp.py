"""Runs a program under a seccomp filter, as container runtimes do: `refusing(...)` goes in front of its command."""

import ctypes
import os
import struct
import sys

IO_URING_SETUP, IO_URING_ENTER, IO_URING_REGISTER = IO_URING = 425, 426, 427
#: From Linux 5.1 on, system calls have the same numbers on all architectures.
SINCE_LINUX_5_1 = range(424, 480)
KILL, EPERM, ENOSYS, ALLOW = 0x80000000, 0x00050001, 0x00050026, 0x7FFF0000

PR_SET_NO_NEW_PRIVS, PR_SET_SECCOMP, SECCOMP_MODE_FILTER = 38, 22, 2
LOAD_NUMBER, JUMP_IF_EQUAL, RETURN = 0x20, 0x15, 0x06


def refusing(system_calls, action):
    return [sys.executable, "-IS", __file__, ",".join(map(str, system_calls)), str(action)]


def main(system_calls, action, *argv):
    step = struct.Struct("HBBI").pack
    checks = [step(JUMP_IF_EQUAL, 0, 1, int(number)) + step(RETURN, 0, 0, int(action)) for number in system_calls.split(",")]
    code = b"".join([step(LOAD_NUMBER, 0, 0, 0), *checks, step(RETURN, 0, 0, ALLOW)])
    steps = ctypes.create_string_buffer(code, len(code))
    program = ctypes.create_string_buffer(struct.pack("HxxxxxxP", len(code) // 8, ctypes.addressof(steps)))
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) or libc.prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, program):
        raise OSError(ctypes.get_errno(), "cannot set the seccomp filter")
    os.execvp(argv[0], argv)


if __name__ == "__main__":
    main(*sys.argv[1:])
