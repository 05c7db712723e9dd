"""One client's orders over two PostgreSQL servers in Go and Node.js, beside an earlier revision of each package.

    python benches/python/earlier.py REVISION

It needs what order.py needs, with STOCK_PORT, and `cargo xtask node`. It replaces the table `work` in both databases.
Each revision runs its own programs of benches/go and benches/node. Their text is changed, so that they use two servers,
and so that they also work in one database after the other.
"""

from __future__ import annotations

import os
import re
import statistics
import subprocess
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path

from order import DATABASES, ROOT, connect

PAIRS = 9
WARMUP = 3
PORT = os.environ["STOCK_PORT"]
TWO_SERVERS = {
    "go": (r'"dbname=" ?\+ ?name', rf'\g<0> + map[string]string{{"stock": " port={PORT}"}}[name]'),
    "node": (r"Pool\(\{ database,", rf'\g<0> port: database === "stock" ? {PORT} : undefined,'),
}
IN_TURN = {
    "go": (r"\S+\.Go\(.*\{ return (stock.*) \}\)", r"if err := \1; err != nil { return err }"),
    "node": (r'Promise\.all\(\[(t\.at\("orders"[^)]*\)), (t\.at\("stock"[^)]*\))\]\)', r"\1.then(() => \2)"),
}


def check_out(revision: str, tree: Path) -> None:
    tree.mkdir()
    archive = subprocess.check_output(["git", "archive", revision, "clients", "benches"], cwd=ROOT)
    subprocess.run(["tar", "-x", "-C", tree], input=archive, check=True)
    (tree / "clients/node/node_modules").symlink_to(ROOT / "clients/node/node_modules")
    subprocess.run(["npm", "run", "--silent", "build"], cwd=tree / "clients/node", check=True)


def start(tree: Path, language: str, arguments: list[str], in_turn: bool) -> subprocess.Popen[str]:
    [original] = (tree / "benches" / language).glob("order.*")
    text = original.read_text()
    for pattern, replacement in [TWO_SERVERS[language], *[IN_TURN[language]] * in_turn]:
        text, count = re.subn(pattern, replacement, text)
        assert count, f"{original} has no {pattern}"
    program = original.with_stem("changed")
    program.write_text(text)
    command = [*(["go", "run"] if language == "go" else ["node"]), str(program), *arguments, "1"]
    pipe = subprocess.PIPE
    return subprocess.Popen(command, cwd=tree / "clients" / language, stdin=pipe, stdout=pipe, text=True)


def turn(program: subprocess.Popen[str]) -> int:
    """Orders in a second."""
    assert program.stdout
    print(file=program.stdin, flush=True)
    return int(program.stdout.readline())


def compare(trees: list[Path], language: str, arguments: list[str], in_turn: bool) -> None:
    with ExitStack() as stack:
        old, new = (stack.enter_context(start(tree, language, arguments, in_turn)) for tree in trees)
        orders = [(old, new) if pair % 2 else (new, old) for pair in range(WARMUP + PAIRS)]
        pairs = [{program: turn(program) for program in order} for order in orders][WARMUP:]
    ratios = sorted(pair[old] / pair[new] for pair in pairs)
    times = [1000 / statistics.median(pair[program] for pair in pairs) for program in (new, old)]
    print(
        f"{' '.join([language, *arguments])}, {'in turn' if in_turn else 'at once'}: {times[0]:.1f} ms against "
        f"{times[1]:.1f}; ratio {statistics.median(ratios):.2f} ({ratios[0]:.2f} to {ratios[-1]:.2f})",
        flush=True,
    )


def main(revision: str) -> None:
    for name in DATABASES:
        with connect(name) as connection:
            connection.execute("drop table if exists work; create table work (n int)")
    with tempfile.TemporaryDirectory() as directory:
        trees = [Path(directory, "old"), Path(directory, "new")]
        check_out(revision, trees[0])
        check_out("HEAD", trees[1])
        for language, *arguments in (["go", "pgxpool"], ["go", "sql"], ["node"]):
            for in_turn in (True, False):
                compare(trees, language, arguments, in_turn)


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    main(sys.argv[1])
