"""An application of Celery, and its worker: `celery_app.py REDIS_URL`."""

import sys

import redis
from celery import Celery


def create(url):
    app = Celery(broker=url, backend=url, set_as_current=False)
    app.conf.broker_transport_options = {"global_keyprefix": "shop:"}

    @app.task(name="note", shared=False)
    def note(text):
        return redis.Redis.from_url(url).rpush("notes", text)

    return app


if __name__ == "__main__":
    create(sys.argv[1]).worker_main(["worker", "--pool=solo", "--without-mingle", "--without-gossip"])
