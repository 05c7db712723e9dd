"""The lives of a release whose replicas host everything: from a single replica, and from the last version."""

import json
import os
import socket
import ssl
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path

import yaml  # type: ignore[import-untyped]
from actions import CA, INSERT, PUBLISH, add, commit_everywhere, install, last_log, members, refusal, replicas, voters
from control import HOST, Json, wait
from shop import CHART, EVERYTHING, ROOT, Shop, nats, sql

ALONE = "--set=singleReplica=true"
EARLIER = "--set=image.tag=earlier"


def change(shop: Shop, edit: Callable[[Json], object], *args: str) -> None:
    """Edits the release's values for good, and upgrades it."""
    values = yaml.safe_load(shop.values.read_text())
    edit(values)
    shop.values = Path("values.json")
    shop.values.write_text(json.dumps(values))
    shop.upgrade(*args)


def processes(shop: Shop) -> dict[str, object]:
    return {number: pod.process for number, pod in replicas(shop).items()}


def wait_up(shop: Shop, *names: str) -> None:
    wait(str(names), lambda: {one["name"] for one in shop.status()["participants"] if one["session"]} >= set(names))


def commit_and_relay(shop: Shop) -> None:
    wait_up(shop, "orders", "events")
    before = nats("STREAM.INFO.events", {})["state"]["messages"]
    shop.operate("commit", "--at", "orders", *INSERT, *PUBLISH)
    part = json.dumps({"publish": [{"to": "orders.relayed", "data": 1}]})
    sql("orders", f"insert into triumvir_outbox (at, part) values ('events', '{part}')")
    wait("both messages", lambda: nats("STREAM.INFO.events", {})["state"]["messages"] == before + 2)


def each_replica_has_one_key_and_its_own_ports(shop: Shop) -> None:
    for pod in replicas(shop).values():
        assert len(list((pod.directory / "volumes").rglob("tls.key"))) == 1
        assert pod.sockets()[0] == {7401, 7501, 7701}, pod.sockets()
    assert "shop-triumvir-participant-events" not in shop.control.all("deployments", "apps")


def one_replica_is_installed(shop: Shop) -> None:
    shop.set_urls("first")
    shop.values = EVERYTHING.with_name("hosted.yaml")
    shop.upgrade(ALONE)
    assert voters(shop) == {1}
    commit_and_relay(shop)


def it_grows_to_three_without_a_restart(shop: Shop) -> None:
    before = processes(shop)
    add(shop, 2, "b")
    add(shop, 3, "c")
    shop.upgrade()
    members(shop, "promote", "2")
    members(shop, "promote", "3")
    assert voters(shop) == {1, 2, 3} and processes(shop)["1"] is before["1"]
    wait("no finding", lambda: not shop.status()["findings"])
    assert "lose its majority" in refusal(lambda: shop.upgrade(ALONE))
    commit_and_relay(shop)


def participants_are_added_without_a_restart(shop: Shop) -> None:
    def edit(values: Json) -> None:
        values["databases"]["stock"] = values["databases"]["orders"] | {
            "urlSecret": {"name": "databases", "key": "stock"}
        }
        values["participants"]["news"] = {"kind": "nats", "url": f"nats://{HOST}:4222", "journal": "stock"}

    before = processes(shop)
    change(shop, edit)
    wait_up(shop, "stock", "news")
    shop.operate("commit", "--at", "stock", *INSERT, "--at", "news", *PUBLISH[2:])
    assert processes(shop) == before


def a_misspelt_key_changes_nothing(shop: Shop) -> None:
    def refuse(table: str) -> None:
        refusal(lambda: shop.upgrade(f"--set={table}.settings.call_timeuot=1s"))
        assert "call_timeuot" in last_log(shop, "check-settings")
        assert "call_timeuot" not in json.dumps(shop.control.all("configmaps"))

    refuse("databases.orders")
    refuse("participants.events")


def a_wrong_url_stops_at_the_first_replica(shop: Shop) -> None:
    before = processes(shop)
    shop.secret("wrong", {"orders": f"postgres://app:wrong@{HOST}/orders"})
    refusal(lambda: shop.upgrade("--set=databases.orders.urlSecret.name=wrong,rollout.timeoutSeconds=45"))
    assert "It waited for shop-triumvir-replica-1-0" in last_log(shop, "rollout")
    commit_and_relay(shop)
    shop.upgrade()
    assert [processes(shop)[number] is before[number] for number in "123"] == [False, True, True]


def guard(shop: Shop, *args: str) -> str:
    """Runs the hook as Argo CD does, rendered without access to the cluster. Returns its objection."""
    rendered = shop.helm(
        "template", "shop", CHART, "--values", EVERYTHING, "--show-only=templates/preflight.yaml", *args
    )
    name = "shop-triumvir-guard"
    (job,) = (one for one in yaml.safe_load_all(rendered) if one["metadata"]["name"] == name)
    shop.kubectl("create", "--filename=-", stdin=json.dumps(job))
    ended = wait(name, lambda: shop.control.all("jobs", "batch")[name]["status"].keys() & {"succeeded", "failed"})
    shop.kubectl("delete", "job", name)
    log = last_log(shop, name)
    assert ended == {"failed" if log else "succeeded"}, log
    return log


def the_guards_work_without_lookup(shop: Shop) -> None:
    assert guard(shop, "--set=replicas.c.id=4") == ""
    assert "can never change" in guard(shop, "--set=cluster=other")
    assert "lose its majority" in guard(shop, ALONE)
    shop.secret("with-key", {"tls.key": "key"})
    assert "has a key" in guard(shop, "--set=console.ingress.caSecret=with-key")
    shop.control.call("PATCH", "configmaps/shop-triumvir-identity", {"data": {"c": "4"}})
    assert "cannot run again" in guard(shop)
    shop.kubectl("delete", "configmap", "shop-triumvir-identity")
    assert guard(shop) == ""


def the_values_of_a_platform_are_valid(shop: Shop) -> None:
    rendered = shop.helm(
        "template", "other", CHART, "--values", shop.values, "--values", EVERYTHING.with_name("platform.yaml")
    )
    shop.kubectl("create", "--dry-run=server", "--validate=strict", "--filename=-", stdin=rendered)


def the_ca_is_replaced(shop: Shop) -> None:
    def trust(*files: str) -> None:
        data = {"ca.crt": "".join(Path(file).read_text() for file in files)}
        bundle = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "trusted"}, "data": data}
        shop.kubectl("apply", "--filename=-", stdin=json.dumps(bundle))

    def serves_the_new_certificate(number: str) -> bool:
        context = ssl.create_default_context(cafile=new)
        context.check_hostname = False
        with suppress(ssl.SSLError), context.wrap_socket(socket.create_connection((replicas(shop)[number].ip, 7501))):
            return True
        return False

    # Another release's objects stand for an issuer of the operator.
    only = "--show-only=templates/certificates.yaml"
    shop.kubectl("create", "--filename=-", stdin=shop.helm("template", "new", CHART, "--values", shop.values, only))
    wait("the new CA", lambda: "new-triumvir-ca" in shop.control.all("secrets"))
    new = "new-triumvir-ca.crt"
    trust(CA, new)
    change(shop, lambda values: values["tls"].update(caConfigMap={"name": "trusted", "key": "ca.crt"}))
    before = processes(shop)
    change(shop, lambda values: values["tls"]["certManager"].update(issuerRef={"name": "new-triumvir-ca"}))
    # The stand-in for cert-manager issues only what is missing.
    shop.kubectl("delete", "secret", "shop-triumvir-operator-alice")
    for number in "123":
        shop.kubectl("delete", "secret", f"shop-triumvir-replica-{number}")
        wait("the new certificate", partial(serves_the_new_certificate, number))
        # A certificate of the former CA still reaches all replicas, whichever they have.
        items = [{"key": key, "path": key} for key in ("tls.crt", "tls.key")]
        former: list[Json] = [
            {"secret": {"name": "shop-triumvir-operator-backup", "items": items}},
            {"configMap": {"name": "trusted"}},
        ]
        assert "3 of 3" in shop.call(former, "cluster", "status")
    trust(new)
    commit_and_relay(shop)
    assert processes(shop) == before


def the_last_version_is_installed(shop: Shop) -> None:
    source = Path(os.environ["TRIUMVIR_EARLIER_SOURCE"])
    shop.chart, shop.values = source / CHART.relative_to(ROOT), source / EVERYTHING.relative_to(ROOT)
    install(shop, EARLIER)


def its_database_must_give_up_its_port_first(shop: Shop) -> None:
    assert "Remove this value" in refusal(lambda: shop.helm("upgrade", "shop", CHART, "--reuse-values"))
    shop.nodes.most_unready = 0
    change(shop, lambda values: values["databases"]["orders"].pop("port"), EARLIER, "--wait")
    assert shop.nodes.most_unready == 1, shop.nodes.most_unready
    commit_everywhere(shop)


def it_is_upgraded_with_its_own_values(shop: Shop) -> None:
    shop.chart = CHART
    assert "can never change" in refusal(lambda: shop.upgrade("--set=cluster=other"))
    shop.nodes.most_unready = 0
    # This also keeps the defaults of the former chart, which lack the newer values.
    shop.upgrade("--wait", "--reuse-values", "--set=image.tag=")
    assert not any(pod.container["image"].endswith(":earlier") for pod in replicas(shop).values())
    assert shop.nodes.most_unready == 1, shop.nodes.most_unready
    commit_everywhere(shop)


def a_participant_moves_into_the_replicas(shop: Shop) -> None:
    change(shop, lambda values: values["participants"]["events"].update(journal="orders"), "--wait")
    commit_everywhere(shop)
    before = processes(shop)
    change(shop, lambda values: values["participants"]["events"].pop("journalSecret"))
    wait("the copies apart to stop", lambda: not shop.nodes.running("shop-triumvir-participant-events"))
    commit_everywhere(shop)
    assert processes(shop) == before


GROWTH: list[Callable[[Shop], None]] = [
    one_replica_is_installed,
    it_grows_to_three_without_a_restart,
    participants_are_added_without_a_restart,
    each_replica_has_one_key_and_its_own_ports,
    the_guards_work_without_lookup,
    the_values_of_a_platform_are_valid,
    the_ca_is_replaced,
    a_wrong_url_stops_at_the_first_replica,
    a_misspelt_key_changes_nothing,
]
RELEASED: list[Callable[[Shop], None]] = [
    the_last_version_is_installed,
    its_database_must_give_up_its_port_first,
    it_is_upgraded_with_its_own_values,
    a_participant_moves_into_the_replicas,
    each_replica_has_one_key_and_its_own_ports,
]
