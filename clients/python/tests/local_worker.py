"""A worker that sends itself a signal at a point of a local step: `local_worker.py KIND POINT SIGNAL`.

Its driver has only the methods that it must have, and shows no statements.
"""

import signal
import sys

import servers

from triumvir import Driver, Refused, Triumvir
from triumvir.sagas.keeper import Keeper

POINTS = ("work", "marker", "commit", "report", "refusal")


class Plain(Driver):
    def __init__(self, reach):
        self.own, self.reach, self.has_marker = servers.connect("stock"), reach, False

    def begin(self):
        self.execute("BEGIN")

    def execute(self, statement):
        if statement.startswith("INSERT"):
            self.has_marker = True
            self.reach("marker")
        if self.has_marker and statement.startswith(("COMMIT", "XA COMMIT")):
            self.reach("commit")
            self.run(statement)
            return self.reach("report", "refusal")
        return self.run(statement)

    def run(self, statement):
        with self.own.cursor() as cursor:
            cursor.execute(statement)
            row = cursor.fetchone() if cursor.description else None
        return row and row[0]

    def handle(self, block):
        return self

    def rollback(self):
        self.own.rollback()

    def release(self, close):
        self.own.close()


def declare(kind, reach=lambda *points: None, refuses=False):
    order = Triumvir(databases={"stock": lambda: Plain(reach)}).saga(kind)

    def write(step, stock, text):
        stock.run(f"insert into steps (saga, step) values ('{step.saga.encode().hex()}', '{text}')")

    @order.local("stock", timeout=90)
    def a(step, stock):
        reach("work")
        write(step, stock, "a")
        if refuses:
            raise Refused("the victim refuses")

    a.undo(lambda step, stock: write(step, stock, "-a"))
    order.wait("go")
    return order


def main(kind, point, name):
    left = [point]

    def reach(*points):
        if left and left[0] in points:
            left.clear()
            signal.raise_signal(getattr(signal, name))

    # Its one thread goes on with a lapsed lease. Otherwise, it would race with the closing of its connection.
    Keeper._watch = lambda *_: None
    declare(kind, reach, refuses=point == "refusal").work(1, worker="victim", lease=1)


if __name__ == "__main__":
    main(*sys.argv[1:])
