"""What a client asks the cluster about sagas, as in docs/use/sagas-http.md."""

import json
import uuid
from urllib.parse import quote, urlencode

from ..errors import Refused, Unknown
from ..steps import Steps
from .data import Document, Signal
from .exchange import Cluster
from .sending import CHANGING, RENEW_TIMEOUT, Call, Exchange, explain

# For so many seconds a heartbeat is repeated, while its function waits.
HEARTBEAT_PATIENCE = 1.0


class Requests:
    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._markers: Document = {}

    def start(self, name: str, input: str, txn: str | None) -> Steps[Document]:
        return self._change("PUT", path(name), f'{{"input":{input},"transaction":{json.dumps(txn)}}}', may_start=True)

    def signal(self, signal: Signal, txn: str | None) -> Steps[Document]:
        fields = f'"name":"{signal.name}","value":{signal.value},"id":{json.dumps(signal.id)}'
        start = "" if signal.start is None else f',"start":{{"input":{signal.start}}}'
        bound = "" if txn is None else f',"transaction":"{txn}"'
        return self._change(
            "POST", f"{path(signal.saga)}/signals", f"{{{fields}{start}{bound}}}", may_start=bool(start)
        )

    def cancel(self, name: str) -> Steps[Document]:
        # The id keeps a retry from undoing the saga's successor. Tries that overlap would leave a refusal in doubt.
        where = f"{path(name)}/cancel?id={uuid.uuid4().hex}"
        return self._ask(Exchange("change", "", "{}", self._cluster.patience, path=where, may_overlap=False))

    def describe(self, name: str, wait: float, patience: float) -> Steps[Document]:
        where = path(name) + waiting(wait)
        return self._ask(Exchange("describe", "", "", patience, method="GET", path=where, wait=wait))

    def find(self, query: Document) -> Steps[Document]:
        where = f"/v1/sagas?newest=true&ended=true&{urlencode(query, quote_via=quote)}"
        return self._ask(Exchange("find", "", "", self._cluster.patience, method="GET", path=where))

    def claim(self, kind: str, plan: str, wait: float) -> Steps[Document]:
        """Asks only one replica: between two tries, a worker must see that it is to stop."""
        return self._ask(Exchange("claim", "", plan, patience=0, path=f"/v1/claims/{kind}{waiting(wait)}", wait=wait))

    def renew(self, kind: str, attempts: list[str]) -> Steps[Document]:
        body = json.dumps({"attempts": attempts})
        return self._ask(Exchange("renew", "", body, RENEW_TIMEOUT, path=f"/v1/claims/{kind}/renew"))

    def heartbeat(
        self, kind: str, attempt: str, progress: str | None, number: int, timeout: float | None = None
    ) -> Steps[Document]:
        given = "" if progress is None else f',"progress":{progress}'
        body = f'{{"attempt":"{attempt}"{given},"number":{number}}}'
        where = f"/v1/claims/{kind}/heartbeat"
        return self._ask(Exchange("heartbeat", "", body, HEARTBEAT_PATIENCE, path=where, timeout=timeout))

    def passed(self, kind: str, attempt: str, results: str) -> Steps[Document]:
        """Tells the cluster how far a run of local steps has come."""
        body = f'{{"attempt":"{attempt}","passed":{results}}}'
        return self._ask(Exchange("heartbeat", "", body, HEARTBEAT_PATIENCE, path=f"/v1/claims/{kind}/heartbeat"))

    def schedule(self, name: str, cron: str, zone: str, input: str, policy: Document) -> Steps[Document]:
        fields = json.dumps({"cron": cron, "zone": zone, **policy})[1:-1]
        body, where = f'{{{fields},"input":{input}}}', f"/v1/schedules/{name}"
        exchange = Exchange("schedule", "", body, self._cluster.patience, method="PUT", path=where)
        return self._ask(exchange)

    def pause_schedule(self, name: str, is_paused: bool) -> Steps[Document]:
        # A slow try could otherwise arrive after the opposite call.
        where = f"/v1/schedules/{name}/{'pause' if is_paused else 'resume'}"
        exchange = Exchange("schedule", "", "{}", self._cluster.patience, path=where, may_overlap=False)
        return self._ask(exchange)

    def unschedule(self, name: str) -> Steps[Document]:
        return self._change("DELETE", f"/v1/schedules/{name}", "", "schedule")

    def schedules(self, kind: str) -> Steps[Document]:
        where = f"/v1/schedules/{kind}"
        return self._ask(Exchange("schedules", "", "", self._cluster.patience, method="GET", path=where))

    def markers(self) -> Steps[Document]:
        """Returns the SQL of local steps, by the kind of the database."""
        if not self._markers:
            exchange = Exchange("markers", "", "", self._cluster.patience, method="GET", path="/v1/markers")
            self._markers = yield from self._ask(exchange)
        return self._markers

    def _change(
        self, method: str, path: str, body: str, call: Call = "change", *, may_start: bool = False
    ) -> Steps[Document]:
        return self._ask(
            Exchange(call, "", body, self._cluster.patience, method=method, path=path, may_start=may_start)
        )

    def _ask(self, exchange: Exchange) -> Steps[Document]:
        status, answer = yield from self._cluster.send(exchange)
        if status != 200 and exchange.in_doubt and exchange.call in CHANGING:
            # The refusal of a retry says nothing about an earlier request.
            raise Unknown(f"the change may be made, and the call can be retried: {explain(answer)}", answer)
        if status != 200:
            raise Refused(explain(answer), answer)
        return answer


def path(name: str) -> str:
    kind, _, key = name.partition("/")
    return f"/v1/sagas/{kind}/{quote(key, safe='')}"


def waiting(seconds: float) -> str:
    return f"?wait={round(seconds * 1000)}ms"
