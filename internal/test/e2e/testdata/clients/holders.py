"""Runs a holder and a writer for each node, with the default settings: holders.py URLS PAUSE.

Each has its own client, so that no writer finds a working node for a holder. The output has the
lines "held INDEX", "lost INDEX CAUSE" and "wrote INDEX".
"""

import os
import sys
import threading
import time
import uuid

import coordd
from login import LOGIN

URLS = sys.argv[1].split(",")
PAUSE = float(sys.argv[2])


def report(line: str) -> None:
    os.write(1, f"{line}\n".encode())  # one write, so that the lines of threads stay intact


def hold(client: coordd.Client, index: int) -> None:
    time.sleep(5 * index / len(URLS))  # spreads the renewals
    try:
        with client.lock(f"python-{index}") as lock:
            report(f"held {index}")
            lock.lost.wait()
    finally:
        report(f"lost {index} {sys.exc_info()[1]!r}")


def write(client: coordd.Client, index: int) -> None:
    while True:
        try:
            with client.lock(f"write-{uuid.uuid4()}"):
                report(f"wrote {index}")
            report(f"wrote {index}")
        except coordd.CoorddError as err:  # counts as a stall
            report(f"failed {index} {err!r}")
        time.sleep(PAUSE)


for i in range(len(URLS)):
    for role in (hold, write):
        own = coordd.connect(URLS[i:] + URLS[:i], **LOGIN)
        threading.Thread(target=role, args=(own, i), daemon=True).start()
threading.Event().wait()
