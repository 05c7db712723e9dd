"""Takes the chart through a cluster's life. It must be the first process of new network, mount and PID namespaces."""

import base64
import http.client
import json
import socket
import ssl
import sys
import time
from collections.abc import Callable
from pathlib import Path

import hosting
from actions import (
    CA,
    INSERT,
    PUBLISH,
    add,
    commit_everywhere,
    install,
    last_log,
    members,
    refusal,
    replicas,
    voters,
    wait_ready,
)
from control import Json, run, wait
from node import ZONES
from pod import BINARY, Pod
from shop import CHART, Shop, sql


def each_pod_holds_only_its_own_keys(shop: Shop) -> None:
    keys = {path.read_bytes(): path.stem.removeprefix("shop-triumvir-") for path in Path().glob("shop-triumvir-*.key")}
    for number, pod in replicas(shop).items():
        files = [path.read_bytes() for path in (pod.directory / "volumes").rglob("*") if path.is_file()]
        held = {keys[file] for file in files if b"PRIVATE KEY" in file}
        assert held == {f"replica-{number}"}, held


def tokens_of_service_accounts_work(shop: Shop) -> None:
    def credentials(audience: str = "triumvir") -> list[Json]:
        ca = {"name": "login-ca", "items": [{"key": "ca.crt", "path": "ca.crt"}]}
        return [{"serviceAccountToken": {"audience": audience, "path": "token"}}, {"configMap": ca}]

    shop.kubectl("create", "configmap", "login-ca", f"--from-file=ca.crt={CA}")
    for account in ("web", "admin"):
        shop.kubectl("create", "serviceaccount", account)
    commit = ("commit", "--at", "orders", *INSERT, *PUBLISH)
    before = int(sql("orders", "select count(*) from rows"))
    shop.call(credentials(), *commit, account="web")
    assert "TV0053" in refusal(lambda: shop.call(credentials(), *commit))
    assert "TV0053" in refusal(lambda: shop.call(credentials("other"), *commit, account="web"))
    assert "TV0053" in refusal(lambda: shop.call(credentials(), "cluster", "audit", account="web"))
    shop.call(credentials(), "outbox", "status", "orders", account="admin")
    assert int(sql("orders", "select count(*) from rows")) == before + 1


def the_console_answers_an_ingress(shop: Shop) -> None:
    """As a controller calls it: with TLS, by the service's name, and without a certificate of its own."""
    (rule,) = shop.control.all("ingresses", "networking.k8s.io")["shop-triumvir"]["spec"]["rules"]
    (path,) = rule["http"]["paths"]
    (port,) = shop.control.all("services")[path["backend"]["service"]["name"]]["spec"]["ports"]
    for number, name in enumerate([rule["host"], "shop-triumvir.shop.svc", "shop-triumvir-c.shop.svc"], 1):
        plain = socket.create_connection((replicas(shop)[str(number)].ip, port["targetPort"]))
        connection = http.client.HTTPConnection(rule["host"])
        connection.sock = ssl.create_default_context(cafile=CA).wrap_socket(plain, server_hostname=name)
        connection.request("GET", f"{path['path']}/")
        answer = connection.getresponse()
        # The issuer does not exist, so the login goes no further.
        assert answer.getheader("location", "").startswith("https://console.test/console/login"), answer.headers


def a_new_password_restarts_nothing(shop: Shop) -> None:
    before = {name: pod.process for name, pod in shop.nodes.running("shop-").items()}
    sql("postgres", "alter role app password 'second'")
    shop.set_urls("second")
    changed = sql("postgres", "select now()")
    sql("postgres", "select pg_terminate_backend(pid) from pg_stat_activity where usename = 'app'")
    logins = "select count(distinct client_addr) from pg_stat_activity"
    logins += f" where usename = 'app' and backend_start > '{changed}'"
    wait("three replicas and three copies to log in", lambda: sql("postgres", logins) == "6")
    # `stock` has a single copy, and nothing answers at the address of the issuer `company`.
    expected = {"no-standby", "replica-issuer-down"}
    wait("no other finding", lambda: {one["kind"] for one in shop.status()["findings"]} == expected)
    commit_everywhere(shop)
    assert before == {name: pod.process for name, pod in shop.nodes.running("shop-").items()}


def an_upgrade_restarts_one_at_a_time(shop: Shop) -> None:
    before, shop.nodes.most_unready = replicas(shop), 0
    shop.upgrade("--wait")
    assert replicas(shop) == before
    shop.upgrade("--wait", "--set=settings.retention=2h")
    assert all(pod.ready and pod is not before[number] for number, pod in replicas(shop).items())
    assert shop.nodes.most_unready == 1, shop.nodes.most_unready
    commit_everywhere(shop)


def a_bad_upgrade_stops_and_is_rolled_back(shop: Shop) -> None:
    before, shop.nodes.most_unready = replicas(shop), 0
    assert "rollout" in refusal(lambda: shop.upgrade("--set=settings.retension=2h,rollout.timeoutSeconds=25"))
    log = last_log(shop, "rollout")
    assert "It waited for shop-triumvir-replica-1-0" in log, log
    # The other pods can still start again, with their former file.
    assert before["2"].spec["volumes"][1]["configMap"]["name"] in shop.control.all("configmaps")
    commit_everywhere(shop)
    shop.helm("rollback", "shop", "--wait", "--timeout=10m")
    after = replicas(shop)
    assert after["1"].ready and (after["2"], after["3"]) == (before["2"], before["3"])
    assert shop.nodes.most_unready == 1, shop.nodes.most_unready


def a_rollback_begins_with_the_broken_replica(shop: Shop) -> None:
    """The first replica takes the upgrade, and no node has the zone of the second."""
    before, shop.nodes.most_unready = replicas(shop), 0
    refusal(lambda: shop.upgrade("--set=settings.retention=3h,replicas.b.zone=east,rollout.timeoutSeconds=45"))
    assert replicas(shop).keys() == {"1", "3"} and replicas(shop)["1"] is not before["1"]
    eviction = json.dumps({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": before["3"].name}})
    evict = ("create", f"--raw=/api/v1/namespaces/shop/pods/{before['3'].name}/eviction", "--filename=-")
    assert "disruption budget" in refusal(lambda: shop.kubectl(*evict, stdin=eviction))
    shop.helm("rollback", "shop", "--timeout=10m")
    assert len(replicas(shop)) == 3 and replicas(shop)["3"] is before["3"]
    assert shop.nodes.most_unready == 1, shop.nodes.most_unready


def replicas_are_replaced_and_added(shop: Shop) -> None:
    before = replicas(shop)
    members(shop, "remove", "1")
    add(shop, 4, "a")
    shop.upgrade("--reuse-values", "--set=replicas.a.id=4")
    members(shop, "promote", "4")
    add(shop, 5, "d")
    shop.upgrade("--reuse-values", "--set=replicas.d.id=5,replicas.d.zone=west")
    members(shop, "promote", "5")
    assert "cannot run again" in refusal(lambda: shop.upgrade("--dry-run=server"))
    assert "can never change" in refusal(
        lambda: shop.upgrade("--dry-run=server", "--reuse-values", "--set=cluster=other")
    )
    assert voters(shop) == {2, 3, 4, 5}
    assert (replicas(shop)["2"], replicas(shop)["3"]) == (before["2"], before["3"])
    assert "data-shop-triumvir-replica-1-0" in shop.control.all("persistentvolumeclaims")
    each_pod_holds_only_its_own_keys(shop)
    commit_everywhere(shop)


def restore(shop: Shop, source: str, first: int) -> None:
    ids = f"--set=replicas.a.id={first},replicas.b.id={first + 1},replicas.c.id={first + 2}"
    shop.upgrade(ids, f"--set=restore.from={source}", "--wait", "--wait-for-jobs")
    wait("the former replicas to stop", lambda: not replicas(shop))
    shop.upgrade(ids, "--no-hooks")
    wait_ready(shop, first)
    for number, place in ((first + 1, "b"), (first + 2, "c")):
        add(shop, number, place)
        wait_ready(shop, number)
        members(shop, "promote", str(number))
    assert voters(shop) == {first, first + 1, first + 2}
    commit_everywhere(shop)
    shop.operate("backup", "close", "--because", "this is a test")


def a_backup_is_restored(shop: Shop) -> None:
    txn = json.loads(shop.operate("commit", "--output=json", "--at", "My_cache", "put:a=b"))["txn"]
    shop.kubectl("create", "job", "now", "--from=cronjob/shop-triumvir-backup")
    shop.kubectl("wait", "job/now", "--for=condition=Complete", "--timeout=3m")
    restore(shop, "backup", 11)
    assert "committed" in shop.operate("outcome", txn)


def a_surviving_volume_is_restored(shop: Shop) -> None:
    txn = json.loads(shop.operate("commit", "--output=json", "--at", "My_cache", "put:a=b"))["txn"]
    restore(shop, "data-shop-triumvir-replica-12-0", 21)
    assert "committed" in shop.operate("outcome", txn)


def nothing_is_restored(shop: Shop) -> None:
    restore(shop, "nothing", 101)


def selects(selector: Json, pod: Pod) -> bool:
    return bool(selector["matchLabels"].items() <= pod.metadata["labels"].items())


def the_policies_open_the_ports_in_use(shop: Shop) -> None:
    policies = [one["spec"] for one in shop.control.all("networkpolicies", "networking.k8s.io").values()]

    def open_ports(pod: Pod, caller: Pod | None) -> set[int]:
        rules = [rule for policy in policies if selects(policy["podSelector"], pod) for rule in policy["ingress"]]
        if caller is not None:
            rules = [
                r for r in rules if any(selects(p["podSelector"], caller) for p in r["from"] if "podSelector" in p)
            ]
        return {port["port"] for rule in rules for port in rule["ports"]}

    for pods in (replicas(shop).values(), shop.nodes.running("shop-triumvir-participant").values()):
        # Only the holder listens on the port of an adapter.
        in_use = {port for pod in pods for port in pod.sockets()[0]}
        assert in_use
        for pod in pods:
            declared = {port["containerPort"] for port in pod.container["ports"]}
            assert in_use == open_ports(pod, None) == declared, (pod.name, in_use)
    callers = {pod.ip: pod for pod in list(shop.nodes.history.values())}
    seen = [(callers[peer], pod, port) for peer, pod, port in shop.nodes.connections if peer in callers]
    for caller, pod, port in seen:
        assert port in open_ports(pod, caller), f"{caller.name} has called {pod.name} at {port}"
    assert 7401 in {port for _, _, port in seen}


def a_second_release_has_its_own_secrets(shop: Shop) -> None:
    """Its first installation has a wrong setting, so the upgrade finds no replica that works."""
    before = replicas(shop)
    hosts = ",".join(f"{number}=other-triumvir-{place}.shop.svc" for number, place in enumerate("abc", 1))
    run(BINARY, "cert", "init", "certs", "--cluster=other.shop", "--operators=backup", f"--replicas={hosts}")
    for directory in Path("certs").glob("*/"):
        if directory.is_dir():
            shop.kubectl("create", "secret", "generic", f"other-triumvir-{directory.name}", f"--from-file={directory}")
    other = (
        "other",
        CHART,
        "--set=image.repository=triumvir,spread.zones=required",
        "--timeout=10m",
    )
    refusal(lambda: shop.helm("install", *other, "--set=settings.retension=2h,rollout.timeoutSeconds=10"))
    shop.helm("upgrade", *other, "--wait")
    assert len({ZONES[pod.spec["nodeName"]] for pod in shop.nodes.running("other-triumvir-replica").values()}) == 3
    operator = [{"secret": {"name": "other-triumvir-operator-backup"}}]
    assert "3 of 3" in shop.call(operator, "cluster", "status", replicas="other-triumvir-b.shop.svc:7401")
    shop.helm("uninstall", "other", "--wait")
    assert len([name for name in shop.control.all("persistentvolumeclaims") if "other-" in name]) == 4
    assert replicas(shop) == before
    commit_everywhere(shop)


def an_ingress_gets_no_key(shop: Shop) -> None:
    shop.secret("with-key", {"ca.crt": "", "tls.key": base64.b64encode(b"key").decode()})
    assert "has a key" in refusal(lambda: shop.upgrade("--set=console.ingress.caSecret=with-key"))


def the_console_outlives_the_majority(shop: Shop) -> None:
    shop.kubectl("scale", "--replicas=0", "statefulset", "shop-triumvir-replica-2", "shop-triumvir-replica-3")
    wait("no replica to be ready", lambda: " shop-triumvir.shop.svc" not in Path("hosts").read_text())
    (rule,) = shop.control.all("ingresses", "networking.k8s.io")["shop-triumvir"]["spec"]["rules"]
    service = rule["http"]["paths"][0]["backend"]["service"]["name"]
    assert f"{replicas(shop)['1'].ip} {service}.shop.svc" in Path("hosts").read_text()


LIVES: dict[str, list[Callable[[Shop], None]]] = {
    "use": [
        install,
        each_pod_holds_only_its_own_keys,
        tokens_of_service_accounts_work,
        the_console_answers_an_ingress,
        an_ingress_gets_no_key,
        a_new_password_restarts_nothing,
        the_policies_open_the_ports_in_use,
        a_second_release_has_its_own_secrets,
        the_console_outlives_the_majority,
    ],
    "upgrades": [
        install,
        an_upgrade_restarts_one_at_a_time,
        a_bad_upgrade_stops_and_is_rolled_back,
        a_rollback_begins_with_the_broken_replica,
    ],
    "growth": hosting.GROWTH,
    "released": hosting.RELEASED,
    "losses": [
        install,
        replicas_are_replaced_and_added,
        a_backup_is_restored,
        a_surviving_volume_is_restored,
        nothing_is_restored,
    ],
}


def main() -> None:
    shop = Shop()
    try:
        for step in LIVES[sys.argv[1]]:
            print(time.strftime("%X"), step.__name__, flush=True)
            step(shop)
    except Exception:
        print(shop.kubectl("get", "pods,jobs,persistentvolumeclaims,events"))
        for pod in list(shop.nodes.pods.values()):
            print(f"--- {pod.name}", *pod.log().splitlines()[-8:], sep="\n")
        raise


if __name__ == "__main__":
    main()
