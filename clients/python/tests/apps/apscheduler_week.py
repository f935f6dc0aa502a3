"""Runs five starts of an APScheduler program. The arguments are its source and a past date."""

import datetime
import queue
import sys

import coordd
import freezegun
from apscheduler import events
from apscheduler.schedulers.blocking import BlockingScheduler

LATE_SECONDS = 30  # exceeds APScheduler's default grace time
real_query = coordd._jobs.Once._query


def backdated_query(once: coordd._jobs.Once) -> dict:
    """Dates the call at the scheduler's time. The client and the cluster follow the real clock."""
    query = real_query(once)
    sent = datetime.datetime.fromisoformat(query["time"])
    elapsed = sent - datetime.datetime.now(datetime.timezone.utc)
    return {**query, "elapsed": f"{elapsed.total_seconds():.0f}s"}


def main_loop(scheduler: BlockingScheduler) -> None:
    """Advances the clock where the scheduler would sleep."""
    ended = queue.Queue()
    scheduler.add_listener(
        ended.put, events.EVENT_JOB_EXECUTED | events.EVENT_JOB_ERROR | events.EVENT_JOB_MISSED)
    seconds = scheduler._process_jobs()
    for _ in range(5):
        clock.tick(datetime.timedelta(seconds=seconds + LATE_SECONDS))
        seconds = scheduler._process_jobs()
        ended.get()


source, monday = sys.argv[1:]
coordd._jobs.Once._query = backdated_query
BlockingScheduler._main_loop = main_loop
with freezegun.freeze_time(monday) as clock:
    exec(source, {"__name__": "__main__"})
