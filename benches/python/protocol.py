"""What the protocol costs without a database: `triumvir bench --local`, with each binary in turn.

    python benches/python/protocol.py BINARY...

The tables are those of the first binary. For the others, it prints the ratios to that one in the same round.
"""

import argparse
import json
import subprocess
from pathlib import Path
from statistics import median
from typing import Any

from lab import in_turns, row, spread

# An element of `rounds` in the output of `triumvir bench`.
type Run = dict[str, Any]


def bench(binary: Path, args: argparse.Namespace) -> dict[int, Run]:
    """By the number of clients."""
    command = [str(binary.resolve()), "bench", "--local", "--output=json"]
    command += [f"--clients={','.join(map(str, args.clients))}", f"--duration={args.seconds}s", "--warmup=1s"]
    runs: list[Run] = json.loads(subprocess.check_output(command))["rounds"]
    if failed := [run for run in runs if run["errors"] or run["aborts"]]:
        raise RuntimeError(f"transactions have failed: {failed}")
    return {run["clients"]: run for run in runs}


def replica_micros(run: Run) -> list[float]:
    """The CPU time of each replica for a commit. The last is the highest, and so the leader's."""
    seconds = [used for process, used in run["cpu_seconds"].items() if process.startswith("replica")]
    return sorted(1e6 * used / run["committed"] for used in seconds)


def figures(runs: list[Run]) -> list[str]:
    fsyncs = [median(run["fsyncs_per_commit"][kind] for run in runs) for kind in ("replicas", "participants")]
    follower, _, leader = map(median, zip(*map(replica_micros, runs)))
    return [
        spread([run["commits_per_second"] for run in runs]),
        *(f"{median(run['latency_millis'][key] for run in runs):.1f}" for key in ("p50", "p99")),
        f"{median(1000 * run['cpu_seconds_per_1000_commits'] for run in runs):,.0f} / {leader:,.0f} / {follower:,.0f}",
        " / ".join(f"{one:.2f}" for one in fsyncs),
    ]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binaries", nargs="+", type=Path, metavar="BINARY", help="triumvir")
    parser.add_argument("--clients", type=int, nargs="+", default=[1, 16, 256])
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=int, default=2, help="of each run")
    args = parser.parse_args()
    first, *others = in_turns(
        range(len(args.binaries)), args.rounds, lambda at: bench(args.binaries[at], args)
    ).values()
    cpu, fsyncs = "CPU µs for a commit: in all / leader / a follower", "fsyncs: all replicas / both participants"
    row("clients", "commits/s", "median ms", "p99 ms", cpu, fsyncs)
    for clients in args.clients:
        row(str(clients), *figures([one[clients] for one in first]))
    for binary, rounds in zip(args.binaries[1:], others):
        row("load", "clients", f"rate of {binary}, as a multiple of that of {args.binaries[0]}", "median latency")
        for clients in args.clients:
            pairs = [(own[clients], other[clients]) for own, other in zip(rounds, first)]
            rates = [own["commits_per_second"] / other["commits_per_second"] for own, other in pairs]
            latencies = [own["latency_millis"]["p50"] / other["latency_millis"]["p50"] for own, other in pairs]
            row("without a database", str(clients), spread(rates, 2), spread(latencies, 2))


if __name__ == "__main__":
    main()
