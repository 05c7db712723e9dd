"""Makes random programs. A seed repeats them. run.py describes their operations."""

import random
from collections.abc import Collection, Iterator
from typing import Any

Op = dict[str, Any]
Body = list[Op]

DATABASES = ("orders", "stock")
FAILING = "select nothing from t"
STRAY_STATEMENTS = ("commit", "rollback", "COMMIT;", "/* done */ commit")
DEPTH_MAX = 3


class Author:
    """Writes one program. A careful one makes only the mistakes that a savepoint takes back."""

    def __init__(self, seed: str, rows: Iterator[int], lacks: Collection[str]) -> None:
        self.random, self.rows, self.lacks = random.Random(seed), rows, lacks
        self.carelessness = self.random.choice([0, 0, 0.1, 0.25])

    def program(self) -> Body:
        body = self.outside(0)
        for _ in range(self.random.randint(1, 3)):
            body += self.outside(0)
        if self.can("conflict", 0.2):
            body.insert(self.random.randint(1, len(body)), {"op": "conflict"})
        return body

    def can(self, op: str, probability: float) -> bool:
        return self.random.random() < probability and op not in self.lacks

    def outside(self, depth: int) -> Body:
        """Work between blocks."""
        if self.can("parallel", 0.15):
            return [{"op": "parallel", "bodies": [[self.block(name, depth + 1, alone=True)] for name in DATABASES]}]
        if depth < DEPTH_MAX and self.can("nested", 0.2):
            return [{"op": "nested", "body": self.outside(depth + 1)}]
        block = self.block(self.random.choice(DATABASES), depth + 1)
        if self.random.random() >= self.carelessness:
            return [block]
        database = self.random.choice(DATABASES)
        overlapping = [[self.block(database, depth + 1, alone=True)] for _ in range(2)]
        mistake = self.choose(
            {"op": "stray", "database": database, "n": next(self.rows)},
            {"op": "late", "n": next(self.rows)},
            {"op": "parallel", "bodies": overlapping},
            {"op": "cancel"},
            {"op": "throw"},
        )
        return [self.perhaps_caught(block), self.perhaps_caught(mistake)]

    def block(self, database: str, depth: int, alone: bool = False) -> Op:
        """With `alone`, it enters no other database."""
        return {"op": "at", "database": database, "body": self.steps(database, depth, alone)}

    def steps(self, database: str, depth: int, alone: bool) -> Body:
        return [self.write()] + [self.step(database, depth, alone) for _ in range(self.random.randint(0, 2))]

    def step(self, database: str, depth: int, alone: bool) -> Op:
        if self.random.random() < self.carelessness:
            mistake = self.choose(
                {"op": "sql", "text": self.random.choice(STRAY_STATEMENTS)},
                {"op": "sql", "text": FAILING},
                {"op": "stray", "database": self.random.choice(DATABASES), "n": next(self.rows)},
                {"op": "throw"},
            )
            return self.perhaps_caught(mistake)
        if depth < DEPTH_MAX and self.can("inner", 0.4):
            return self.inner(depth + 1)
        if depth < DEPTH_MAX and self.can("at", 0.3):
            again = self.block(database if alone else self.random.choice(DATABASES), depth + 1, alone)
            return {"op": "nested", "body": [again]} if self.can("nested", 0.5) else again
        return self.write()

    def inner(self, depth: int) -> Op:
        """A transaction of the library. It may fail, and the program goes on."""
        body = [self.write()]
        if depth < DEPTH_MAX and self.can("inner", 0.4):
            body += [self.inner(depth + 1), self.write()]
        if self.random.random() < 0.5:
            return {"op": "inner", "body": body}
        body.append(self.choose({"op": "throw"}, {"op": "sql", "text": FAILING}))
        return {"op": "try", "body": [{"op": "inner", "body": body}]}

    def write(self) -> Op:
        return {"op": "write", "n": next(self.rows)}

    def choose(self, *ops: Op) -> Op:
        return self.random.choice([op for op in ops if op["op"] not in self.lacks])

    def perhaps_caught(self, op: Op) -> Op:
        return {"op": "try", "body": [op]} if self.can("try", 0.7) else op
