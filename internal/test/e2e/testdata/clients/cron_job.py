"""Makes one attempt at a scheduled job, with the API of release 0.3.0.

    python3 cron_job.py ADDRESSES OWNER NAME CRON EXIT_CODE

If the job runs, the job prints its key, and fails unless EXIT_CODE is 0.
"""

import sys

import coordd
from login import LOGIN

addresses, owner, name, cron, exit_code = sys.argv[1:]


def work(job: coordd.Job) -> None:
    print(job.key)
    if exit_code != "0":
        sys.exit(int(exit_code))


with coordd.connect(addresses, owner=owner, ttl=120, timeout=60, **LOGIN) as client:
    client.once(name, work, cron=cron, wait=60)
