"""Celery tasks with a broker in the current directory. The main program prints their results."""

import json
import pathlib

import celery

import shop

app = celery.Celery("tasks", broker="filesystem://", backend="file://results")
# The broker also reads incomplete files, so the sender moves each complete message into the queue.
app.conf.broker_transport_options = {
    "data_folder_in": "queue", "data_folder_out": "outbox", "polling_interval": 0.05}


@app.task(name="order")
def order():
    return shop.order()


def send_orders():
    results = [order.delay() for _ in range(12)]
    for message in list(pathlib.Path("outbox").iterdir()):
        message.rename(pathlib.Path("queue", message.name))
    return [result.get(timeout=120, interval=0.05) for result in results]


if __name__ == "__main__":
    print(json.dumps(send_orders()))
