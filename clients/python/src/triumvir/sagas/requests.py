"""What a client asks the cluster about sagas, as in docs/use/sagas-http.md. The fake replaces these methods."""

from __future__ import annotations

import json
from typing import Any
from urllib.parse import quote

from ..errors import Refused
from ..exchange import Cluster
from ..sending import RENEW_TIMEOUT, Exchange, explain
from ..steps import Steps

Document = dict[str, Any]


class Requests:
    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster

    def start(self, name: str, input: str, txn: str | None) -> Steps[Document]:
        return self._change("PUT", path(name), f'{{"input":{input},"transaction":{json.dumps(txn)}}}')

    def signal(self, name: str, wait: str, value: str) -> Steps[Document]:
        return self._change("POST", f"{path(name)}/signals/{wait}", value)

    def cancel(self, name: str) -> Steps[Document]:
        return self._change("POST", f"{path(name)}/cancel", "{}")

    def describe(self, name: str, wait: float, patience: float) -> Steps[Document]:
        where = path(name) + waiting(wait)
        return self._ask(Exchange("describe", "", "", patience, method="GET", path=where, wait=wait))

    def claim(self, kind: str, plan: str, wait: float) -> Steps[Document]:
        """Asks only one replica: between two tries, a worker must see that it is to stop."""
        return self._ask(Exchange("claim", "", plan, patience=0, path=f"/v1/claims/{kind}{waiting(wait)}", wait=wait))

    def renew(self, kind: str, attempts: list[str]) -> Steps[Document]:
        body = json.dumps({"attempts": attempts})
        return self._ask(Exchange("renew", "", body, RENEW_TIMEOUT, path=f"/v1/claims/{kind}/renew"))

    def _change(self, method: str, path: str, body: str) -> Steps[Document]:
        return self._ask(Exchange("change", "", body, self._cluster.patience, method=method, path=path))

    def _ask(self, exchange: Exchange) -> Steps[Document]:
        status, answer = yield from self._cluster.send(exchange)
        if status != 200:
            raise Refused(explain(answer), answer)
        return answer


def path(name: str) -> str:
    kind, _, key = name.partition("/")
    return f"/v1/sagas/{kind}/{quote(key, safe='')}"


def waiting(seconds: float) -> str:
    return f"?wait={round(seconds * 1000)}ms"
