"""Test hosts, their servers, and the package. Each host sees this machine's system through overlays of its own.

apt, dpkg and the package's scripts are real. The scripts beside this file stand in for ssh, scp and systemctl.
"""

import os
import shutil
import subprocess
import time
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
WORK = Path("/run/hosts")
SERVERS = "192.0.2.1"
MACHINES = ["tv1.example.com", "tv2.example.com", "tv3.example.com"]
PACKAGE = "triumvir_0.1.0_amd64.deb"
SERVER_NAMES = ["db1.example.com", "db2.example.com", "broker.example.com"]
TLS = WORK / "tls"
# The tests look into Redis through this port, which has no TLS.
REDIS_PORT = "6380"
STARTED = {}


def run(*line, status=0, seconds=900):
    """Returns all that the command has printed. With the status None, it may fail."""
    streams = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    ended = subprocess.run(line, text=True, timeout=seconds, check=False, **streams)
    assert status in (None, ended.returncode), f"{line} has ended with {ended.returncode}:\n{ended.stdout}"
    return ended.stdout.strip()


def wait(what, holds):
    deadline = time.monotonic() + 120
    while not holds():
        assert time.monotonic() < deadline, f"waited in vain for {what}"
        time.sleep(0.2)


class Host:
    def __init__(self, name):
        self.name, self.home = name, WORK / name / "home"
        self.home.mkdir(parents=True)
        number = 11 + [*MACHINES, "desk"].index(name)
        line = ["unshare", "--mount", "--net", "sh", "-c", "echo; exec sleep infinity"]
        holder = subprocess.Popen(line, stdout=subprocess.PIPE)
        assert holder.stdout.readline(), "the host has no namespaces"
        (WORK / name / "pid").write_text(str(holder.pid))
        run(*f"ip link add host{number} up master lan type veth peer name eth0 netns {holder.pid}".split())
        names = [f"192.0.2.{11 + index} {machine}" for index, machine in enumerate(MACHINES)]
        names += ["127.0.0.1 localhost", " ".join([SERVERS, *SERVER_NAMES]), ""]
        (WORK / name / "hosts").write_text("\n".join(names))
        self(f"""
            cd ..
            test -L /lib
            for top in etc usr var; do
                mkdir $top $top.work
                mount -t overlay -o lowerdir=/$top,upperdir=$PWD/$top,workdir=$PWD/$top.work overlay /$top
            done
            mkdir -p run/hosts run/systemd/system run/lock
            mount --bind {WORK} run/hosts
            mount --rbind run /run
            rm -rf /etc/hosts /etc/resolv.conf /etc/apt/sources.list* /etc/triumvir /var/lib/triumvir
            cp hosts /etc/hosts
            cat {TLS}/ca.crt >> /etc/ssl/certs/ca-certificates.crt
            install '{HERE}/ssh' '{HERE}/scp' '{HERE}/systemctl' /usr/bin
            ip address add 192.0.2.{number}/24 dev eth0
            ip link set eth0 up
            ip link set lo up""")
        STARTED[name] = self

    def __call__(self, script, status=0):
        return run(HERE / "ssh", self.name, f"set -e\n{script}", status=status)

    def pid(self):
        return self("cat /run/triumvir.service")

    def digest(self, directory="/etc/triumvir"):
        return self(f"find {directory} -type f -exec sha256sum {{}} + | sort")


def begin(program):
    """Makes the network, and returns the operator's workstation, which has the package's file."""
    assert os.getpid() == 1, "run this in namespaces of its own, as install.rs does"
    os.umask(0o022)
    run("mount", "-t", "tmpfs", "-o", "mode=755", "none", "/run")
    WORK.mkdir()
    os.chdir(WORK)
    os.environ["HOSTS"] = str(WORK)
    for line in ["link set lo up", "link add lan up address 02:00:00:00:00:01 type bridge"]:
        run("ip", *line.split())
    run("ip", "address", "add", f"{SERVERS}/24", "dev", "lan")
    certify()
    desk = Host("desk")
    pack(program, desk.home / PACKAGE)
    return desk


def certify():
    """Makes a CA, which all hosts trust, and one certificate for the databases and the broker."""
    TLS.mkdir()
    new = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc"
    run(*f"{new} -subj /CN=ca -keyout {TLS}/ca.key -out {TLS}/ca.crt".split())
    names = ",".join(f"DNS:{name}" for name in SERVER_NAMES)
    signed = f"-CA {TLS}/ca.crt -CAkey {TLS}/ca.key -addext basicConstraints=CA:FALSE -addext subjectAltName={names}"
    run(*f"{new} -subj /CN=servers -keyout {TLS}/tls.key -out {TLS}/tls.crt {signed}".split())
    shutil.chown(TLS / "tls.key", "postgres")


def pack(program, file):
    """Packs the program under test as crates/xtask/src/release/debian.rs does, without the documents."""
    tree, deploy = WORK / "package", ROOT / "deploy"
    shutil.copytree(deploy / "debian", tree / "DEBIAN", ignore=shutil.ignore_patterns("copyright"))
    shutil.copytree(deploy / "systemd", tree / "lib/systemd/system")
    (tree / "etc/triumvir/tls").mkdir(parents=True)
    shutil.copy(deploy / "participant.toml", tree / "etc/triumvir")
    shutil.copy(ROOT / "crates/triumvir-cli/src/command/setup/install/template.toml", tree / "etc/triumvir/server.toml")
    run("install", "-D", program, tree / "usr/bin/triumvir")
    control, architecture = tree / "DEBIAN/control", run("dpkg", "--print-architecture")
    control.write_text(control.read_text().replace("VERSION", "0.1.0").replace("ARCHITECTURE", architecture))
    run("chmod", "-R", "u=rwX,go=rX", tree)
    run("dpkg-deb", "--root-owner-group", "-Znone", "--build", tree, file)


def postgres(program, *words):
    programs = max(Path("/usr/lib/postgresql").glob("*/bin/initdb")).parent
    return run("setpriv", "--reuid=postgres", "--regid=postgres", "--clear-groups", programs / program, *words)


def pg_ctl(verb):
    options = f"-h {SERVERS} -k {WORK}/postgres -c max_prepared_transactions=100 -c max_connections=200"
    options += f" -c ssl=on -c ssl_cert_file={TLS}/tls.crt -c ssl_key_file={TLS}/tls.key"
    postgres("pg_ctl", "-D", WORK / "postgres", "-l", WORK / "postgres/log", "-o", options, verb)


def sql(database, statement):
    return run("psql", "-XAtq", f"postgres://app:PASSWORD@{SERVERS}/{database}", "-c", statement)


def redis(*words):
    login = ["-h", SERVERS, "-p", REDIS_PORT, "-a", "PASSWORD"]
    return run("redis-cli", "--no-auth-warning", *login, *words, status=None)


def start_servers():
    data = WORK / "postgres"
    run("install", "-d", "-o", "postgres", data)
    postgres("initdb", "--no-sync", "-E", "UTF8", data)
    (data / "pg_hba.conf").write_text("local all all trust\nhost all all samenet scram-sha-256\n")
    pg_ctl("start")
    postgres("psql", "-h", data, "-c", "create role app login createdb password 'PASSWORD'")
    for database in ["orders", "stock"]:
        sql("postgres", f"create database {database}")
    line = f"redis-server --bind {SERVERS} --requirepass PASSWORD --appendonly yes --appendfsync always"
    line += f" --port {REDIS_PORT} --tls-port 6379 --tls-auth-clients no"
    line += f" --tls-cert-file {TLS}/tls.crt --tls-key-file {TLS}/tls.key"
    subprocess.Popen(line.split(), stdout=subprocess.DEVNULL)
    wait("Redis", lambda: redis("ping") == "PONG")


def processes():
    """The users of the processes of Triumvir on all hosts."""
    found = run("sh", "-c", "find /proc/[0-9]*/exe -lname '/usr/bin/triumvir*' -printf '%U\n' 2>&-", status=None)
    return found.split()
