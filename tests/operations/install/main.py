"""The stories of install.rs. They take their commands out of the pages in docs/run."""

import json
import re
import socket
import sys
import textwrap
import threading
from concurrent.futures import ThreadPoolExecutor

import hosts
from hosts import MACHINES, PACKAGE, ROOT, Host, redis, sql, wait
from preparation import preparation

SETTINGS = "production/settings/server.toml"
OPERATOR = "export TRIUMVIR_TLS=production/operator\n"


def blocks(page, heading, language="sh"):
    section = (ROOT / "docs/run" / page).read_text().split(f"\n## {heading}\n")[1].split("\n## ")[0]
    found = [textwrap.dedent(block) for block in re.findall(rf"```{language}\n(.*?) *```", section, re.DOTALL)]
    assert found, f"{page} has no block under {heading}"
    return found


def script(page, heading):
    """The commands of a section. Where a loop would stop, the script fails."""
    return "".join(blocks(page, heading)).replace("|| break", "|| exit")


def for_one(commands):
    return re.sub(r"[, ]tv[23]\.example\.com", "", commands)


INSTALL = script("install.md", "Install the replicas")
INSTALL_ONE = for_one(INSTALL)
ROLL_OUT = script("install.md", "Change the settings")


def machines():
    hosts.start_servers()
    return [Host(name) for name in MACHINES]


def edit(desk, line):
    """Replaces the line with this key in the settings."""
    file, key = desk.home / SETTINGS, line.split()[0]
    text, count = re.subn(rf"(?m)^{key} = .*", line, file.read_text())
    assert count == 1, line
    file.write_text(text)


def try_commit(desk, number):
    insert = f"--sql 'insert into first_commit values ({number})'"
    parts = f"--at orders {insert} --at stock {insert} --at events --publish stream:first_commit --data {number}"
    status = desk(f"triumvir commit --timeout 1m --tls production/application {parts} || echo failed $?")
    assert not status.endswith("failed 4"), status
    return not re.search(r"failed \d+$", status)


def commit(desk, number):
    wait(f"commit {number}", lambda: try_commit(desk, number))


def audit(last):
    """Asks the stores themselves: each has the commits from 1 to `last` once, and nothing is left prepared."""
    wait("the end of all transactions", lambda: not sql("orders", "select gid from pg_prepared_xacts"))
    wanted = [str(number) for number in range(1, last + 1)]
    for database in ["orders", "stock"]:
        assert sql(database, "select n from first_commit order by n").split() == wanted
    wait("the messages", lambda: int(redis("xlen", "first_commit")) >= last)
    messages = re.findall(r"(?m)^data\n(.*)", redis("xrange", "first_commit", "-", "+"))
    assert sorted(messages, key=int) == wanted, messages


def wait_healthy(desk):
    def is_healthy():
        status = desk(OPERATOR + "triumvir cluster status", status=None)
        is_whole = "3 of 3 replicas answered" in status and status.count("up 3/3") >= 3
        return is_whole and not re.search("learner|warning|critical", status)

    wait("a healthy cluster", is_healthy)


def twelve_commands(desk):
    tv1, *_ = everyone = machines()
    # The shell's trace counts: each round of a loop, and each part of a chain or a pipe. ssh may carry only one.
    printed = desk(f"exec 9> trace; BASH_XTRACEFD=9; set -x\n{INSTALL}")
    print(printed)
    commands = [line for line in (desk.home / "trace").read_text().splitlines() if not line.startswith("+ for ")]
    assert len(commands) <= 12, commands
    assert not re.search(r"[;&|`$]|PASSWORD", "".join(commands)), commands
    assert (printed.count("cannot be ready"), printed.count("and is ready")) == (2, 1)
    audit(1)
    assert hosts.processes() == [tv1("id -u triumvir")] * 3, hosts.processes()
    wait_healthy(desk)
    print(desk(script("install.md", "The cluster's directory")))
    assert "3 of 3" not in desk("triumvir cluster status --replicas tv1.example.com:7401", status=None)
    desk(OPERATOR + "triumvir cluster status --timeout 1s --replicas tv1.example.com:1", status=6)
    desk("triumvir cert issue production client web; triumvir access whoami --tls production/client-web")
    for host in everyone:
        host(f"cmp /etc/triumvir/server.toml {desk.home / SETTINGS}")
        assert not host("find /etc/triumvir . -name ca.key")
        assert not host("find /etc/triumvir tv* -type f -perm /077 ! -name '*.crt' ! -name participant.toml")
        assert "PASSWORD" not in printed + host("cat /run/journal")
        assert len(host("find /etc/systemd /run/*.timer -name 'triumvir*'").split()) == 3
        host("systemctl start triumvir-backup")
        assert "events" in host("triumvir backup inspect /var/lib/triumvir/cluster.backup")

    desk(OPERATOR + script("uninstall.md", "Finish the work") + script("uninstall.md", "Remove the replicas"))
    assert not hosts.processes()
    assert not tv1("find /etc /var/lib /usr/bin -maxdepth 4 -name 'triumvir*'")
    for database in ["orders", "stock"]:
        sql(database, *blocks("uninstall.md", "Clean up", "sql"))
        assert not sql(database, "select relname from pg_class where relname like 'triumvir%'")
    audit(1)


def growth(desk):
    tv1, tv2, tv3 = machines()
    desk(INSTALL_ONE)
    assert "one replica: commits pause" in desk(OPERATOR + "triumvir cluster status")
    first, grown = tv1.pid(), threading.Event()

    def load():
        number = 1
        while not grown.wait(0.3):
            number += 1
            commit(desk, number)
        return number

    with ThreadPoolExecutor() as pool:
        committed = pool.submit(load)
        try:
            print(desk(OPERATOR + script("replicas.md", "Grow from one machine to three")))
            assert tv1.pid() == first
            desk(ROLL_OUT)
        finally:
            grown.set()
    last = committed.result()
    wait_healthy(desk)
    tv1(f"kill -9 {tv1.pid()}")
    commit(desk, last + 1)
    tv1("triumvir install tv1.example.com")

    clear, replace, revoke = blocks("replicas.md", "Replace a replica")
    # Without the first step, the old data is in the way. The retry must not replace the replica a second time.
    assert "move /var/lib/triumvir/server away" in desk(OPERATOR + replace, status=2)
    desk(OPERATOR + clear + replace + ROLL_OUT + revoke)
    wait_healthy(desk)
    commit(desk, last + 2)
    audit(last + 2)

    for host in [tv1, tv2, tv3]:
        host("systemctl stop triumvir")
    section = ("disasters.md", "A majority of the replicas is lost")
    _, restore, _, start, *_ = blocks(*section)
    tv3(restore.replace("4=", "5=").strip() + " --yes --ids-ahead 0s")
    for line in blocks(*section, "toml")[0].replace("4=", "5=").splitlines():
        edit(desk, line)
    desk(start)
    commit(desk, last + 3)
    audit(last + 3)
    # An id is not used again, also if the highest one was removed.
    for number in [6, 7]:
        assert f"promote {number}" in desk("triumvir cluster update production --add tv1.example.com")
        desk(f"triumvir cluster update production --remove {number}")


def rollouts(desk):
    tv1, *others = everyone = machines()
    desk(INSTALL)
    pids = [host.pid() for host in everyone]
    sql("orders", desk("triumvir outbox table postgres"))
    with (desk.home / SETTINGS).open("a") as file:
        file.write('[participant.cache]\nkind = "redis"\njournal = "stock"\nurl_file = "secrets/cache.url"\n')
        file.write(*blocks("install.md", "Outboxes", "toml"))
    desk("cp production/settings/secrets/{events,cache}.url\n" + ROLL_OUT)
    wait("the new participant", lambda: desk(OPERATOR + "triumvir cluster status").count("up 3/3") == 4)
    part = json.dumps({"publish": [{"to": "stream:relayed", "data": 1}]})
    sql("orders", f"insert into triumvir_outbox (at, part) values ('events', '{part}')")
    wait("the row of the outbox", lambda: redis("xlen", "relayed") == "1")

    desk("cp -r production/operator former")
    for step in blocks("security.md", "Replace the CA"):
        desk(step + ROLL_OUT)
    desk("cp production/ca.crt former")
    assert "3 of 3" not in desk("triumvir cluster status --tls former", status=None)
    commit(desk, 2)
    assert [host.pid() for host in everyone] == pids

    before, url = [host.digest() for host in everyone], "production/settings/secrets/stock.url"
    assert "stock" in desk(f"sed -i s/PASSWORD/WRONG/ {url}\n{ROLL_OUT}", status=2)
    assert [host.digest() for host in everyone] == before
    impatient = ROLL_OUT.replace("--replace", "--replace --ignore-check --wait 15s")
    edit(desk, 'log_format = "text"')
    print(desk(impatient, status=6))
    assert [host.digest() for host in others] == before[1:]
    assert tv1.pid() != pids[0]
    commit(desk, 3)
    desk(f"sed -i s/WRONG/PASSWORD/ {url}\n{ROLL_OUT}")

    hosts.pg_ctl("stop")
    edit(desk, 'log_format = "json"')
    assert "--tolerate" in desk(ROLL_OUT, status=2)
    tolerant = ROLL_OUT.replace("--replace", "--replace --tolerate orders,stock")
    assert desk(tolerant).count("restarted, and is ready") == 3
    hosts.pg_ctl("start")
    commit(desk, 4)
    audit(4)


def upgrade(desk):
    tv1, tv2, tv3 = everyone = machines()
    desk(INSTALL)
    loop, pids = script("upgrade.md", "Upgrade a running cluster"), [host.pid() for host in everyone]
    tv3("systemctl stop triumvir")
    assert "while tv3.example.com:7401 is not ready" in desk(loop, status=2)
    assert [tv1.pid(), tv2.pid()] == pids[:2]
    commit(desk, 2)
    tv3("triumvir install tv3.example.com")
    assert desk(loop).count("restarted, and is ready") == 3
    assert "had these files already" in tv1("triumvir install tv1.example.com")

    tv3("systemctl stop triumvir")
    before = tv1.digest()
    edit(desk, 'log_format = "text"')
    assert "--ignore-majority" in desk(ROLL_OUT, status=2)
    assert tv1.digest() == before
    assert "restarted, and is ready" in tv1("triumvir install --replace --ignore-majority tv1.example.com")
    commit(desk, 3)
    audit(3)


def slips(desk):
    hosts.start_servers()
    tv1, secrets = Host(MACHINES[0]), desk.home / "production/settings/secrets"
    roll_out, settings = for_one(ROLL_OUT), desk.home / SETTINGS
    desk(INSTALL_ONE)
    sql("orders", desk("triumvir outbox table postgres"))

    def refused(file, text, words, flags=""):
        installed, former = tv1.digest(), file.read_text()
        file.write_text(text)
        printed = desk(roll_out.replace("--replace", f"--replace {flags}"), status=2)
        assert words in printed, printed
        assert tv1.digest() == installed
        file.write_text(former)

    stock, first = secrets / "stock.url", settings.read_text()
    misplaced = stock.read_text().replace("/stock", "/orders")
    refused(stock, misplaced, "stock works in another database", "--tolerate stock")
    refused(settings, re.sub(r"\[database.stock\][^[]*", "", first), "participant drain stock")
    refused(settings, first + '[outbox]\norders = ["evnets"]\n', "destination evnets")
    settings.write_text(first + '[outbox]\norders = ["events"]\n')
    desk(roll_out)
    refused(settings, first, "no longer has the destination events")
    settings.write_text(first)
    desk(roll_out.replace("--replace", "--replace --tolerate orders"))

    (secrets / "hooks").write_text("whsec_" + "A" * 32)
    hooks = first + '[participant.hooks]\nkind = "webhook"\njournal = "orders"\nsecret_file = "secrets/hooks"\n'
    hooks += 'url = "billing=http://broker.example.com:8080/"\n'
    with socket.create_server((hosts.SERVERS, 8080)):
        settings.write_text(hooks)
        desk(roll_out)
        refused(settings, hooks.replace("8080", "8081"), "receiver billing")
    assert "warning: cannot connect to the receiver billing" in desk(roll_out)

    settings.write_text(first)
    assert "participant drain hooks" in desk(roll_out, status=2)
    printed = desk(roll_out.replace("--replace", "--replace --ignore-check --wait 10s"), status=6)
    assert "hooks keeps its former settings" in printed, printed
    desk(OPERATOR + "triumvir participant drain hooks\n" + roll_out)

    desk(f"sed -i s/PASSWORD/NEXT/ {stock} {secrets}/orders.url")
    desk(for_one(script("passwords.md", "Rotate a password")))
    assert "not in effect" in desk(OPERATOR + "triumvir cluster status", status=None)
    sql("orders", "alter role app password 'NEXT'")
    desk(roll_out)
    assert "not in effect" not in desk(OPERATOR + "triumvir cluster status", status=None)
    commit(desk, 2)

    tv1("rmdir /run/systemd/system")
    edit(desk, 'log_format = "text"')
    for _ in range(2):
        assert "restart the replica yourself" in desk(roll_out)
    tv1("systemctl restart triumvir")
    commit(desk, 3)
    assert "had these files already, and is ready" in desk(roll_out)


def refusals(desk):
    tv1, own = Host(MACHINES[0]), "production/machines/tv1.example.com"
    tv1(f"""apt install -y {desk.home / PACKAGE}
        triumvir cluster init production --machines tv1.example.com:8401,tv2.example.com:8401
        triumvir cluster init again --cluster production --machines tv1.example.com:8401""")

    def refused(arguments, words):
        before = tv1.digest()
        printed = tv1(f"triumvir install {arguments}", status=2)
        assert words in printed, printed
        assert tv1.digest() == before

    def install():
        report = json.loads(tv1(f"umask 077; triumvir install --replace {own} --output json 2> notes"))
        return report["action"], report["state"]

    def change(expression):
        tv1(f"sed -i '{expression}' {SETTINGS}; triumvir cluster update production")

    refused("production", "machines/HOST")
    refused("production/machines/tv2.example.com", "another machine")
    tv1(f"cp -r {own} part; rm part/tls/replicas; cp -r {own} wrong; echo 'retension = 1' >> wrong/server.toml")
    refused("part", "tls/replicas")
    refused("wrong --ignore-check", "retension")

    tv1("rmdir /run/systemd/system")
    assert "triumvir server --config /etc/triumvir/server.toml" in tv1(f"triumvir install {own}")
    assert not hosts.processes()
    tv1("mkdir /run/systemd/system")
    refused("--replace --ignore-address production/machines/tv2.example.com", "this machine is replica 1")
    refused("--replace again/machines/tv1.example.com", "another cluster")

    tv1("echo old > production/settings/old; echo mine > /etc/triumvir/mine")
    change("s/,2=tv2.example.com:8401//")
    refused(own, "--replace")
    assert install() == ("start", "ready")
    assert install() == ("keep", "ready")
    tv1("systemctl start triumvir-backup; test -e /etc/triumvir/old; rm production/settings/old")
    change("s/^# Paths/# All paths/")
    assert install() == ("reload", "ready")
    tv1("test ! -e /etc/triumvir/old; test -e /etc/triumvir/mine")
    change("s/json/text/")
    tv1(f"touch /run/fail-restart; triumvir install --replace {own}", status=1)
    tv1("rm /run/fail-restart")
    assert install() == ("restart", "ready")
    change("s,triumvir/server,triumvir/other,")
    refused(f"--replace {own}", "another directory than before")


BY_HAND = """cluster = "production"
replica = 1
initial_cluster = "1=tv1.example.com:7401"
data = "/var/lib/triumvir/server"
metrics_listen = "0.0.0.0:7701"
tls = "/etc/triumvir/tls"
[database.orders]
url = "postgres://app:PASSWORD@db1.example.com/orders"
allow_sql = true
"""


def adoption(desk):
    hosts.start_servers()
    tv1 = Host(MACHINES[0])
    (tv1.home / "server.toml").write_text(BY_HAND)
    tv1(f"""dpkg --install {desk.home / PACKAGE}; grep '^replica = 1$' /etc/triumvir/server.toml
        triumvir cert init certs --cluster production --replicas 1=tv1.example.com --participants orders
        cp -r certs/replica-1 /etc/triumvir/tls; chown -R triumvir /etc/triumvir/tls
        cp server.toml /etc/triumvir
        dpkg --install {desk.home / PACKAGE}; cmp server.toml /etc/triumvir/server.toml
        systemctl start triumvir""")

    def commits(tls):
        line = f"triumvir commit --tls certs/{tls} --at orders --sql 'select 1'; echo done"
        wait("a commit", lambda: tv1(line, status=None).endswith("done"))

    commits("operator-admin")
    printed = tv1("""mkdir certs/settings
        sed 's/^replica.*/directory = "."/; s/^tls.*/tls = "tls"/' server.toml > certs/settings/server.toml
        triumvir cluster update certs; triumvir install --replace certs/machines/tv1.example.com""")
    assert "restarted, and is ready" in printed, printed
    commits("application")
    assert len(tv1("ss -Hltn").splitlines()) == 3


if __name__ == "__main__":
    every = [twelve_commands, growth, rollouts, upgrade, slips, refusals, adoption, preparation]
    stories = {one.__name__: one for one in every}
    workstation = hosts.begin(sys.argv[2])
    try:
        stories[sys.argv[1]](workstation)
    except AssertionError:
        for name, one in hosts.STARTED.items():
            print(f"--- {name}\n{one('tail -n 25 /run/journal', status=None)}")
        print(workstation(OPERATOR + "triumvir cluster status", status=None), flush=True)
        raise
