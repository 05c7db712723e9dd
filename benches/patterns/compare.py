"""Runs the same shop in each pattern, breaks it, and counts what went wrong."""

import argparse
import asyncio
import importlib
import itertools
import json
import os
import sys
import tempfile
import time
from collections.abc import Iterator
from dataclasses import asdict
from pathlib import Path
from statistics import median

from lab import audit, faults, load, report
from lab.servers import System

# From the simplest to the most careful.
PATTERNS = {
    "shared_database": "one shared database",
    "two_commits": "two plain commits",
    "commit_then_publish": "commit, then publish",
    "publish_then_commit": "publish, then commit",
    "outbox_polling": "outbox, polled",
    "outbox_log": "outbox, change log",
    "triumvir_outbox": "outbox, by Triumvir",
    "event_first": "event first",
    "saga_orchestrated": "saga, orchestrated",
    "saga_events": "saga, by events",
    "two_phase_commit": "two-phase commit",
    "triumvir": "Triumvir",
    "triumvir_saga": "saga, by Triumvir",
}


async def steady(system: System, numbers: Iterator[int], seconds: float) -> dict:
    """Few orders at a time, without faults: how long everything takes."""
    log, _ = await load.place_orders(system.sockets, numbers, 8, 0.08, asyncio.sleep(seconds))
    found = await audit.settle(system.urls, 1)
    seen = [times for one in log if (times := audit.seen(one.number, found))]
    return {
        "answer_seconds": median(one.answered - one.asked for one in log),
        "half_seconds": median(times[-1] - times[0] for times in seen),
        "locked_seconds": median(
            found.locked[one.number] for one in log if one.number in found.locked
        ),
    }


async def fast(system: System, numbers: Iterator[int], clients: int, seconds: float) -> dict:
    """As many orders as the shop can take, without faults."""
    start = time.time()
    log, _ = await load.place_orders(system.sockets, numbers, clients, 0, asyncio.sleep(seconds))
    found = await audit.settle(system.urls, 1)
    ends = [times[-1] for one in log if (times := audit.seen(one.number, found))]
    return {"orders_per_second": len(ends) / (max(ends) - start)}


async def broken(system: System, numbers: Iterator[int], args: argparse.Namespace) -> dict:
    """Everything is killed, one after the other."""
    start = time.time()
    kills = faults.kill_everything(system, args.rounds, args.shop_kills)
    log, outages = await load.place_orders(system.sockets, numbers, args.clients, 0.04, kills)
    end = time.time()
    await system.finish()
    found = await audit.settle(system.urls, 5)
    seen = [times for one in log if (times := audit.seen(one.number, found))]
    answered = [one.answered for one in log if one.answer]

    def rate(spans: list[tuple[float, float]]) -> float:
        """How many customers got an answer per second in these times."""
        hits = sum(any(since <= at < until for since, until in spans) for at in answered)
        return hits / sum(until - since for since, until in spans)

    # The time before, between and after the outages.
    up = rate(
        list(zip([start, *(one.end for one in outages)], [*(one.start for one in outages), end]))
    )
    kinds = {one.kind for one in outages}
    down = {kind: [(one.start, one.end) for one in outages if one.kind == kind] for kind in kinds}
    return asdict(audit.count({one.number: one.answer for one in log}, found)) | {
        "kills": len(outages),
        "orders": len(log),
        "errors": sum(one.errors > 0 for one in log),
        "longest_answer_seconds": max(one.answered - one.asked for one in log),
        "longest_half_seconds": max(times[-1] - times[0] for times in seen),
        "longest_locked_seconds": max(
            found.locked[one.number] for one in log if one.number in found.locked
        ),
        # Compared with the time in which all processes work.
        "answers_while_down": {kind: rate(spans) / up for kind, spans in down.items()},
    }


async def run(name: str, args: argparse.Namespace, break_it: bool) -> dict:
    """Runs one pattern, with new servers."""
    print(PATTERNS[name], "while processes are killed" * break_it, file=sys.stderr)
    with tempfile.TemporaryDirectory(prefix="triumvir-patterns-") as folder:
        # PostgreSQL runs as another user.
        Path(folder).chmod(0o755)
        system = System(Path(folder), importlib.import_module(name), args.triumvir)
        try:
            await system.start({item: load.ENOUGH for item in load.ITEMS} | {load.RARE: load.FEW})
            numbers = itertools.count(1)
            if break_it:
                return await broken(system, numbers, args)
            return await steady(system, numbers, args.seconds) | await fast(
                system, numbers, args.clients, args.seconds
            )
        except BaseException:
            system.show_logs()
            raise
        finally:
            await system.stop()


def machine() -> str:
    """The date, the machine, and how fast its disk is."""
    memory = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / 2**30
    with tempfile.TemporaryFile() as file:
        times = []
        for _ in range(100):
            start = time.perf_counter()
            os.write(file.fileno(), bytes(4096))
            os.fdatasync(file.fileno())
            times.append(time.perf_counter() - start)
    return (
        f"{time.strftime('%Y-%m-%d')}, one machine with {os.cpu_count()} cores and {memory:.0f} GiB."
        f" A forced write took {median(times) * 1000:.1f} ms"
    )


async def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--triumvir", default="triumvir", help="the program, with the feature nats")
    parser.add_argument("--patterns", nargs="+", default=list(PATTERNS), choices=PATTERNS)
    parser.add_argument(
        "--clients", type=int, default=32, help="how many customers order at the same time"
    )
    parser.add_argument(
        "--passes", type=int, default=3, help="how often each pattern runs without faults"
    )
    parser.add_argument(
        "--seconds", type=float, default=4, help="how long each of the two parts of a pass takes"
    )
    parser.add_argument(
        "--rounds", type=int, default=1, help="how often each process is killed; 0: never"
    )
    parser.add_argument(
        "--shop-kills", type=int, default=5, help="the same for the shop, in each round"
    )
    parser.add_argument(
        "--results", type=Path, default="results.json", help="the file for all figures"
    )
    parser.add_argument("--page", type=Path, default="patterns.html", help="the file for the page")
    args = parser.parse_args()
    results = {name: {"passes": []} for name in PATTERNS}
    # With `--passes 0` or `--rounds 0`, the rest of the results is taken from the file.
    if args.results.exists() and not (args.passes and args.rounds):
        results |= json.loads(args.results.read_text())
    # The speed of a machine changes within minutes, so the patterns take turns.
    for name in args.patterns * args.passes:
        results[name]["passes"].append(await run(name, args, break_it=False))
        args.results.write_text(json.dumps(results, indent=2))
    for name in args.patterns * bool(args.rounds):
        results[name] |= await run(name, args, break_it=True)
        args.results.write_text(json.dumps(results, indent=2))
    complete = []
    for name, result in results.items():
        if result["passes"] and "kills" in result:
            medians = {
                key: median(one[key] for one in result["passes"]) for key in result["passes"][0]
            }
            complete.append({"pattern": name, "title": PATTERNS[name]} | result | medians)
    if complete:
        print(report.table(complete))
        args.page.write_text(report.page(complete, machine()))
        print(f"\nThe same as a page with a chart: {args.page}")


if __name__ == "__main__":
    asyncio.run(main())
