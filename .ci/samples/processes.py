"""Starts the samples' processes, and waits for them with a deadline."""

import contextlib
import http.client
import os
import random
import signal
import socket
import subprocess
import tempfile
import time
from pathlib import Path

from release import Failure

# Only a failing sample waits this long.
DEADLINE_S = 300


def free_ports(count=1):
    """Returns the first of some consecutive free ports, below those that the kernel and the other tests choose."""
    for first in random.sample(range(5000, 9000), 100):
        with contextlib.suppress(OSError), contextlib.ExitStack() as sockets:
            for port in range(first, first + count):
                sockets.enter_context(socket.socket()).bind(("127.0.0.1", port))
            return first
    raise Failure(f"found no {count} consecutive free ports")


class Terminal(contextlib.ExitStack):
    """Runs the processes of one sample, with their own folder and port mapper. Kills those that remain at the end."""

    def __init__(self):
        super().__init__()
        self.folder = Path(self.enter_context(tempfile.TemporaryDirectory()))
        self.variables = {name: value for name, value in os.environ.items() if not name.startswith("STARLINGS_")}
        self.variables["STARLINGS_NAMES"] = f"127.0.0.1:{free_ports()}"

    def start(self, *command, folder=None, **variables):
        log = Path(self.enter_context(tempfile.NamedTemporaryFile()).name)
        process = Process(command, folder or self.folder, self.variables | variables, log)
        self.callback(process.kill)
        return process


class Process:
    def __init__(self, command, folder, variables, log):
        self.name, self.log = Path(command[0]).name, log
        with log.open("ab") as output:
            streams = {"stdin": subprocess.PIPE, "stdout": output, "stderr": output, "bufsize": 0}
            self.child = subprocess.Popen(command, cwd=folder, env=variables, process_group=0, **streams)

    def failure(self, text):
        return Failure(f"{self.name} {text}:\n{self.log.read_text(errors='replace')}")

    def succeeds(self, deadline_s=DEADLINE_S):
        try:
            status = self.child.wait(deadline_s)
        except subprocess.TimeoutExpired:
            raise self.failure(f"did not exit within {deadline_s} s") from None
        if status != 0:
            raise self.failure(f"exited with status {status}")

    def stops(self):
        self.child.terminate()
        self.succeeds()

    def enter(self, line):
        self.child.stdin.write(f"{line}\n".encode())

    def prints(self, text):
        self.until(f"print {text!r}", lambda: text in self.log.read_text(errors="replace"))

    def answers(self, port, method, path, body=None):
        """Repeats an HTTP request until it succeeds, and returns the body of the response."""

        def request():
            with contextlib.suppress(OSError, http.client.HTTPException):
                with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=DEADLINE_S)) as connection:
                    connection.request(method, path, body)
                    response = connection.getresponse()
                    if response.status == 200:
                        return response.read().decode()
            return None

        return self.until(f"answer {method} {path}", request)

    def until(self, goal, attempt):
        deadline = time.monotonic() + DEADLINE_S
        while not (result := attempt()):
            if self.child.poll() is not None or time.monotonic() > deadline:
                raise self.failure(f"did not {goal}")
            time.sleep(0.05)
        return result

    def kill(self):
        """Kills the process with its children."""
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.child.pid, signal.SIGKILL)
        self.child.wait()
        self.child.stdin.close()
