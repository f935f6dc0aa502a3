"""Celery tasks with a broker in the current directory. As a program, it prints their results."""

import json

import celery

import shop

app = celery.Celery("tasks", broker="filesystem://", backend="file://results")
app.conf.broker_transport_options = {
    "data_folder_in": "queue", "data_folder_out": "queue", "polling_interval": 0.05}


@app.task(name="order")
def order():
    return shop.order()


if __name__ == "__main__":
    results = [order.delay() for _ in range(12)]
    print(json.dumps([result.get(timeout=120, interval=0.05) for result in results]))
