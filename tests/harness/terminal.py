# SPDX-License-Identifier: Apache-2.0
"""Commands that lead the session of a terminal, as under `ssh -t`."""
import contextlib
import fcntl
import os
import termios

# It reports SIGHUP, which it survives, and ends at SIGUSR1. Its arguments are the server.
SCRIPT = ["sh", "-c", "trap 'echo script' HUP; trap 'exit 3' USR1; \"$@\" & while :; do wait; done", "sh"]


@contextlib.contextmanager
def terminal():
    """Yields a function that closes it, and one that gives it to a new session, for `preexec_fn`."""
    master, slave = os.openpty()

    def lead():
        os.setsid()
        fcntl.ioctl(slave, termios.TIOCSCTTY, 0)

    with open(master, "rb", buffering=0) as window, open(slave, "rb", buffering=0):
        yield window.close, lead
