"""Says what the contract allows a program to do, without running it."""

from dataclasses import dataclass, field

from programs import FAILING, Body, Op

Row = tuple[str, int]


class Thrown(Exception):
    """An error of the program or of one of its statements."""


@dataclass
class Expected:
    """If the program is committed, exactly `rows` exist. Otherwise none of its rows does."""

    rows: set[Row] = field(default_factory=set)
    may_commit: bool = True
    may_fail: bool = False
    attempts_min: int = 1
    left_last: str = ""
    """The database of the block that has ended last."""

    @classmethod
    def of(cls, program: Body) -> Expected:
        expected = cls()
        try:
            expected.follow(program, "", is_inner=False)
        except Thrown:
            expected.doom()
        return expected

    def doom(self) -> None:
        self.may_commit, self.may_fail = False, True

    def follow(self, body: Body, database: str, is_inner: bool) -> None:
        for op in body:
            self.do(op, database, is_inner)

    def do(self, op: Op, database: str, is_inner: bool) -> None:
        kind = op["op"]
        if kind == "write":
            self.rows.add((database, op["n"]))
        elif kind in ("at", "nested"):
            self.enter(op, database)
        elif kind == "inner":
            self.inner(op["body"], database)
        elif kind == "try":
            try:
                self.follow(op["body"], database, is_inner)
            except Thrown:
                return
        elif kind == "parallel":
            self.parallel(op["bodies"])
        elif kind == "conflict":
            self.attempts_min = 2
        else:
            self.mistake(op, is_inner)

    def enter(self, op: Op, database: str) -> None:
        try:
            self.follow(op["body"], op.get("database", database), is_inner=False)
        except Thrown:
            self.doom()
            raise
        self.left_last = op.get("database", self.left_last)

    def inner(self, body: Body, database: str) -> None:
        before = set(self.rows)
        try:
            self.follow(body, database, is_inner=True)
        except Thrown:
            self.rows = before
            raise

    def parallel(self, bodies: list[Body]) -> None:
        # A package may refuse blocks that overlap at one database.
        self.may_fail |= len({body[0]["database"] for body in bodies}) < len(bodies)
        for body in bodies:
            self.follow(body, "", is_inner=False)

    def mistake(self, op: Op, is_inner: bool) -> None:
        if op["op"] in ("stray", "late"):
            # It is refused, or it is part of the transaction.
            self.may_fail = True
            self.rows.add((op.get("database", self.left_last), op["n"]))
            return
        if op["op"] == "cancel" or (op["op"] == "sql" and not (is_inner and op["text"] == FAILING)):
            self.doom()
        raise Thrown
