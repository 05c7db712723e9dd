"""Runs `triumvir chaos` on the deployment of install.md, and reports what grows. reliability.md has the command.

The verdict is asserted. Memory and disk are only reported, beside the bounds of sizing.md.
"""

import json
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import hosts
from hosts import SERVERS, sql
from main import INSTALL, OPERATOR, ROLL_OUT, SETTINGS, blocks, machines, wait_healthy

RATE = 100
SAMPLE_SECONDS = 30
MB = 1_000_000
EVENTS = """add = '{"publish": [{"to": "list:chaos", "data": "{txn}"}]}'
list = "redis-cli --no-auth-warning --tls -h broker.example.com -a PASSWORD lrange chaos 0 -1 | tac"
once = true
"""
TABLES = """select relname, n_live_tup, pg_total_relation_size(relid) from pg_stat_user_tables
where relname ~ '^triumvir_'"""
PEAKS = "for one in $(pgrep -x triumvir --ns $$ --nslist net); do grep VmHWM /proc/$one/status; done"


def sample(everyone):
    """The largest process and data directory of each machine, and the product's tables."""
    found = {}
    for host in everyone:
        # With allow_chaos, a parent process restarts the replica, which may be gone at this moment.
        peaks = host(PEAKS, status=None)
        sizes = [int(line.split()[1]) * 1024 for line in peaks.splitlines() if line.startswith("VmHWM")]
        found[f"memory of {host.name}, MB"] = max(sizes, default=0) / MB
        used = host("du -s -B1 /var/lib/triumvir/server 2>&-", status=None)
        found[f"data directory of {host.name}, MB"] = int(used.split()[0]) / MB
    for database in ["orders", "stock"]:
        for table, rows, size in (line.split("|") for line in sql(database, TABLES).splitlines()):
            if not table.startswith("triumvir_chaos"):
                found[f"{table} in {database}, rows"] = int(rows)
                found[f"{table} in {database}, MB"] = int(size) / MB
    return found


def endure(desk, time):
    everyone = machines()
    desk(INSTALL)
    sql("orders", desk("triumvir outbox table postgres"))
    settings = desk.home / SETTINGS
    outbox = blocks("install.md", "Outboxes", "toml")[0].replace('"events"', '"events", "saga.chaos"')
    settings.write_text(settings.read_text() + outbox)
    (desk.home / "events.toml").write_text(EVENTS)
    desk(ROLL_OUT)
    for host in everyone:
        # The stand-in for systemd reads no drop-in files.
        host("sed -i '/^ExecStart=/s/$/ --allow-chaos/' /lib/systemd/system/triumvir.service")
        host("systemctl restart triumvir")
    wait_healthy(desk)
    line = (
        f"triumvir chaos --at orders --at stock --other events=events.toml --outbox orders=events,saga.chaos "
        f"--outbox-url postgres://app:PASSWORD@{SERVERS}/orders --rate {RATE} --for {time} --folder report"
    )
    ended, samples = threading.Event(), []

    def watch():
        while not ended.wait(SAMPLE_SECONDS):
            samples.append(sample(everyone))
            print(json.dumps(samples[-1]), file=sys.stderr, flush=True)

    with ThreadPoolExecutor() as pool:
        watched = pool.submit(watch)
        try:
            print(hosts.run(hosts.HERE / "ssh", "desk", OPERATOR + line, seconds=None))
        finally:
            ended.set()
    watched.result()
    middle, last = samples[len(samples) // 2], samples[-1]
    print(f"{'':50} {'middle':>10} {'end':>10} {'peak':>10}")
    for name in last:
        peak = max(one.get(name, 0) for one in samples)
        print(f"{name:50} {middle.get(name, 0):10.0f} {last[name]:10.0f} {peak:10.0f}")


if __name__ == "__main__":
    endure(hosts.begin(sys.argv[2]), sys.argv[1])
