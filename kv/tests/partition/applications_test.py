#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: job queues that know nothing of hash tags work on 8 partitions with their default settings.
Installs the Python libraries. Sidekiq is Debian's.

    applications_test.py SKEIN [APPLICATION...]
"""
import asyncio
import contextlib
import os
import pathlib
import shutil
import signal
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "tests"))
from harness import until
from harness.peer_tools import require_module
from harness.store import Store

HERE = pathlib.Path(__file__).resolve().parent

require_module("saq", "celery[redis]==5.5.3", "rq==2.12.0", "saq==0.26.4", "dramatiq==2.2.1",
               "channels-redis==4.3.0")
JOB_COUNT = 30

# Each of these defines a job that appends its number to the list "done", and enqueues them all when it
# is run as a program.
COMMON = f"""
import os, redis
URL, NUMBERS = os.environ["REDIS_URL"], range({JOB_COUNT})
def record(number):
    redis.from_url(URL).rpush("done", number)
    return number
"""
PROGRAMS = {
    "celery": (["celery", "-A", "jobs", "worker", "--concurrency=2"], """
import celery
app = celery.Celery("jobs", broker=URL, backend=URL)
task = app.task(record, name="record")
@app.task(name="add_up")
def add_up(numbers):
    return sum(numbers)
if __name__ == "__main__":
    assert celery.chord(task.s(n) for n in NUMBERS)(add_up.s()).get(timeout=200) == sum(NUMBERS)
"""),
    "rq": (["rq.cli", "worker"], """
if __name__ == "__main__":
    import rq
    queue, job = rq.Queue(connection=redis.from_url(URL)), None
    for n in NUMBERS:
        job = queue.enqueue("jobs.record", n, depends_on=job if n % 3 else None)
"""),
    "saq": (["saq", "jobs.settings"], """
import asyncio, saq
async def job(context, *, number):
    return record(number)
queue = saq.Queue.from_url(URL)
settings = {"queue": queue, "functions": [job]}
async def main():
    for n in NUMBERS:
        assert await queue.apply("job", number=n, timeout=200) == n
if __name__ == "__main__":
    asyncio.run(main())
"""),
    "dramatiq": (["dramatiq", "jobs", "--processes", "1"], """
import dramatiq, dramatiq.brokers.redis
dramatiq.set_broker(dramatiq.brokers.redis.RedisBroker(url=URL))
actor = dramatiq.actor(record)
if __name__ == "__main__":
    for n in NUMBERS:
        actor.send_with_options(args=(n,), delay=100 if n % 3 == 0 else None)
""")}
SIDEKIQ = f"""
require "sidekiq"
Redis.silence_deprecations = true if Redis.respond_to?(:silence_deprecations=)
class Record
  include Sidekiq::Worker
  def perform(number) = Sidekiq.redis {{ |redis| redis.rpush("done", number) }}
end
if $0 == __FILE__
  {JOB_COUNT}.times {{ |n| n % 3 == 0 ? Record.perform_in(0.1, n) : Record.perform_async(n) }}
  require "sidekiq/api"
  Sidekiq::Stats.new.processed
end
"""


def work_off(store, worker, producer):
    """The worker and the producer use different nodes."""
    def options(node):
        url = f"redis://{store.address(node)}/0"
        return {"cwd": store.dir, "env": os.environ | {"REDIS_URL": url, "RQ_REDIS_URL": url,
                                                       "PYTHONDONTWRITEBYTECODE": "1"}}
    log = store.dir / "worker.log"
    with store.client(3) as client, log.open("w") as output:
        process = subprocess.Popen(worker, stdout=output, stderr=output, start_new_session=True, **options(1))
        try:
            subprocess.run(producer, check=True, timeout=300, **options(2))
            until(lambda: client("LLEN done") >= JOB_COUNT, "every job has run")
            assert sorted(map(int, client("LRANGE done 0 -1"))) == list(range(JOB_COUNT))
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()
        # Workers survive errors, and only log them.
        assert not any(word in log.read_text() for word in ("CROSSSLOT", "ResponseError", "CommandError"))
        assert client("FLUSHALL") == "OK"


def python_queue(store, name):
    worker, text = PROGRAMS[name]
    (store.dir / "jobs.py").write_text(COMMON + text)
    work_off(store, [sys.executable, "-m", *worker], [sys.executable, "jobs.py"])


def sidekiq(store):
    (store.dir / "jobs.rb").write_text(SIDEKIQ)
    work_off(store, ["sidekiq", "-r", "./jobs.rb"], ["ruby", "jobs.rb"])


async def channels(store):
    from channels_redis.core import RedisChannelLayer
    sender, *receivers = [RedisChannelLayer([f"redis://{store.address(node)}"]) for node in (1, 2, 3, 1, 2)]
    names = [await layer.new_channel() for layer in receivers]
    for layer, name in zip(receivers, names):
        await layer.group_add("room", name)
    for number in range(JOB_COUNT):
        await sender.group_send("room", {"type": "chat", "number": number})
        for layer, name in zip(receivers, names):
            assert (await asyncio.wait_for(layer.receive(name), 60))["number"] == number
    for layer in (sender, *receivers):
        await layer.flush()


with Store(sys.argv[1], 3, "--partitions", "8", "--shards", "2") as cluster:
    cluster.settled(condition=lambda now: len(now["partitions"]) >= 8)
    chosen = sys.argv[2:] or [*PROGRAMS, "channels", "sidekiq"]
    for application in chosen:
        if application in PROGRAMS:
            python_queue(cluster, application)
        elif application == "channels":
            asyncio.run(channels(cluster))
        elif shutil.which("sidekiq"):
            sidekiq(cluster)
        else:
            continue
        print("ok", application, flush=True)
sys.exit(77 if "sidekiq" in chosen and not shutil.which("sidekiq") else 0)
