"""The part of commits.py that measures one client between distant hosts."""

import argparse
from statistics import median

from commits_system import Run, System
from lab import Replicas, in_turns, row, spread, wait_until
from network import Network

AT_THE_LEADER, AT_A_FOLLOWER = "at the leader", "at a follower"


def placement(replicas: Replicas) -> str:
    held = replicas.held()
    at_the_leader = held[replicas.leader()]
    return AT_THE_LEADER if at_the_leader == sum(held) else "mixed" if at_the_leader else AT_A_FOLLOWER


def place_holders(network: Network, system: System, where: str) -> None:
    """Cuts two replicas off from the databases until the third has taken over."""
    replicas = system.replicas
    assert replicas
    chosen = (replicas.leader() + (where == AT_A_FOLLOWER)) % len(replicas.hosts)
    others = [host for host in replicas.hosts if host != replicas.hosts[chosen]]
    network.cuts = {frozenset([host, server.host]) for host in others for server in system.databases.values()}
    wait_until(f"holders {where}", lambda: replicas.held()[chosen] == len(system.databases))
    network.cuts = set()
    replicas.wait_ready()


def cells(round_trips: list[float], millis: list[float]) -> list[str]:
    """The durations, and by how many round trips they grow from the shortest distance to the longest."""
    growth = (millis[-1] - millis[0]) / (round_trips[-1] - round_trips[0])
    return [*(f"{one:.1f}" for one in millis), f"{growth:.1f}"]


def measure(network: Network, systems: list[System], title: str, args: argparse.Namespace) -> None:
    wanted = sorted(set(args.round_trip))
    wanted = [0, *wanted] if len(wanted) == 1 else wanted
    delays = [network.delay_for(millis) for millis in wanted]
    for delay in delays:
        network.delay = delay
        print(f"A measured round trip takes {spread(network.probe(), 2)} ms.")
    columns = [*(f"at {millis:g} ms" for millis in wanted), "round trips"]
    labels = ["servers", *["binary"] * (len(args.binaries) > 1), "holders"]
    row(*labels, f"the order: ms {columns[0]}", *columns[1:], f"its commit: ms {columns[0]}", *columns[1:])

    def compare(group: list[System]) -> None:
        def run(case: tuple[System, float]) -> Run:
            system, network.delay = case
            # The first order after a pause is slower, because the pools test their idle connections.
            system.run(1, 1, 0)
            return system.run(1, 1, args.seconds)

        cases = [(system, delay) for system in group for delay in delays]
        # This round opens the connections, and prepares the statements.
        in_turns(cases, 1, run)
        before = {system: placement(system.replicas) for system in group if system.replicas}
        runs = in_turns(cases, args.rounds, run)
        network.delay = 0
        for system in group:
            where = "bare"
            if system.replicas:
                where = before[system] if before[system] == placement(system.replicas) else "moved in the run"
            orders = [median(run.median_millis for run in runs[system, delay]) for delay in delays]
            commits = [median(run.commit_millis for run in runs[system, delay]) for delay in delays]
            binary = [system.title] * (len(args.binaries) > 1)
            row(title, *binary, where, *cells(wanted, orders), *cells(wanted, commits))

    *clusters, bare = systems
    network.delay = 0
    for where in AT_THE_LEADER, AT_A_FOLLOWER:
        for system in clusters:
            place_holders(network, system, where)
        compare(clusters)
    compare([bare])
