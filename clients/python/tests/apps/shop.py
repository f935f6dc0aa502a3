"""A web application that uses its client at import, before the server forks or patches."""

import json
import os
import time

import coordd

NAME = os.environ["LOCK_NAME"]
c = coordd.connect(timeout=30, **json.loads(os.environ["LOGIN"]))
numbers, mutex = c.sequence(NAME), c.mutex(NAME)
with mutex:
    WARM_UP = [c.new_uuid(), [numbers.next() for _ in range(8)]]


@mutex
def order():
    time.sleep(0.02)
    return {"pid": os.getpid(), "uuid": str(c.new_uuid()), "number": numbers.next(),
            "fence": mutex.current.fence, "holders": [h.fence for h in c.lock_info(NAME).holders]}


def application(environ, start_response):
    body = json.dumps(order()).encode()
    start_response("200 OK", [("Content-Length", str(len(body)))])
    return [body]
