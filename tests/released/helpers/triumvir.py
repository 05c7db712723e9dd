"""Commits work in several databases, all of it or none, through Triumvir.

Copy this file into your service. It needs only Python's standard library.
"""

import json
import logging
import os
import re
import ssl
import time
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass, field
from http.client import HTTPConnection, HTTPException, HTTPSConnection, InvalidURL
from typing import Any, Literal

# The HTTP addresses of all replicas. By default, those of `triumvir dev`.
REPLICAS = os.environ.get(
    "REPLICAS", "127.0.0.1:7501,127.0.0.1:7502,127.0.0.1:7503"
).split(",")
# The folder with the certificate of this application, if the cluster is encrypted.
CREDENTIALS = os.environ.get("CREDENTIALS")
# The first pause before a repetition, and the longest one.
PAUSE = 0.05
PAUSE_MAX = 1.0
# A replica answers within 10 seconds.
ANSWER_TIMEOUT = 15.0
# Drivers report a wrong password like a lost connection. But it does not pass.
HOPELESS = re.compile(
    "password authentication failed|no password supplied"
    '|no pg_hba.conf entry|(role|database) ".*" does not exist'
)

log = logging.getLogger("triumvir")


class NotPrepared(Exception):
    """PREPARE TRANSACTION has prepared nothing. Trying again would not help."""


class Refused(Exception):
    """Triumvir does not confirm the commit, and the same request would not help."""


class Conflict(Refused):
    """The transaction is aborted. The same work may succeed in a new one."""


class Unknown(Exception):
    """The transaction may be committed: no answer came in time, or it leaves this open.

    Before you do the same work again, ask `Triumvir.abort` how the transaction ended.
    Its id is the last one that your work was given.
    """


@dataclass(frozen=True)
class Transaction:
    id: str
    # By participant: the statement that ends the work there, in place of COMMIT.
    prepare: dict[str, str]
    # The same with a guard: `first` follows BEGIN, and `last` replaces COMMIT. Between them,
    # PostgreSQL refuses a stray COMMIT.
    first: dict[str, str] = field(default_factory=dict)
    last: dict[str, str] = field(default_factory=dict)


def check_prepared(command_tag: str | None) -> None:
    """Checks the server's answer to a statement of `Transaction.prepare`.

    Without a transaction, or if a statement has failed before, the server prepares nothing. It
    reports no error then, but answers ROLLBACK.
    """
    if command_tag != "PREPARE TRANSACTION":
        raise NotPrepared(f"the server has answered {command_tag}")


class Triumvir:
    def __init__(
        self,
        replicas: Sequence[str] = REPLICAS,
        credentials: str | None = CREDENTIALS,
        retry_on: Sequence[type[Exception]] = (),
        patience: float = 60.0,
    ) -> None:
        """`retry_on` are the driver's errors that may pass, such as a deadlock.

        A call that fails is repeated for `patience` seconds.
        """
        self._replicas = deque(replicas)
        self._tls = None
        if credentials:
            self._tls = ssl.create_default_context(cafile=f"{credentials}/ca.crt")
            self._tls.load_cert_chain(f"{credentials}/tls.crt", f"{credentials}/tls.key")
        self._retry_on = (Conflict, *retry_on)
        self._patience = patience

    def transact(
        self,
        participants: Sequence[str],
        work: Callable[[Transaction], None],
        others: Sequence[dict[str, Any]] = (),
    ) -> None:
        """Does the work and commits it at all participants, or at none.

        If a failure may pass, `work` is called again with a new transaction. `others` are the
        parts of participants that do their work themselves, for example
        `{"at": "events", "publish": [{"to": "orders.created", "data": 42}]}`.
        """
        give_up = time.monotonic() + self._patience
        first_attempt, pause = None, PAUSE
        while True:
            transaction = self.begin(participants)
            first_attempt = first_attempt or transaction.id
            try:
                work(transaction)
                return self.commit(transaction.id, participants, first_attempt, others)
            except BaseException as error:
                # This attempt is over. Tell the participants to undo their part. If no
                # replica answers, they do it after 30 seconds.
                if not isinstance(error, Conflict | Unknown):
                    with suppress(Refused, Unknown):
                        self.abort(transaction.id, participants)
                may_pass = isinstance(error, self._retry_on) and not HOPELESS.search(str(error))
                if not may_pass or time.monotonic() > give_up:
                    raise
                log.warning("doing the work again: %s", error)
            time.sleep(pause)
            pause = min(2 * pause, PAUSE_MAX)

    def begin(self, participants: Sequence[str]) -> Transaction:
        """Draws the id of a new transaction."""
        status, answer = self._post("", {"participants": participants})
        if status != 200:
            raise Refused(answer)
        prepare = {one["name"]: one["prepare"] for one in answer["participants"]}
        first, last = (
            {one["name"]: "; ".join(one.get(key, [])) for one in answer["participants"]}
            for key in ("first", "last")
        )
        return Transaction(answer["id"], prepare, first, last)

    def commit(
        self,
        txn: str,
        participants: Sequence[str],
        first_attempt: str,
        others: Sequence[dict[str, Any]] = (),
    ) -> None:
        """Commits the prepared work at the participants, and the parts of the others.

        `first_attempt` is the id under which the same work was first tried.
        """
        parts = [{"at": name, "prepared": True} for name in participants]
        body = {"parts": [*parts, *others], "first_attempt": first_attempt}
        status, answer = self._post(f"/{txn}/commit", body)
        # 409 means that the transaction is aborted.
        if status not in (200, 202, 409) and answer.get("applied") != "not-applied":
            raise Unknown(answer)
        if answer.get("retry") == "new-transaction":
            raise Conflict(answer)
        if status not in (200, 202):
            raise Refused(answer)

    def abort(
        self, txn: str, participants: Sequence[str]
    ) -> Literal["aborted", "committed", "expired"]:
        """Aborts a transaction unless it is committed, and says which of the two it is.

        Triumvir forgets that after an hour. Then the answer is `expired`.
        """
        status, answer = self._post(f"/{txn}/abort", {"participants": participants})
        match status:
            case 200:
                return "aborted"
            case 409:
                return "committed"
            case 410:
                return "expired"
        raise Refused(answer)

    def _post(self, path: str, body: object) -> tuple[int, dict[str, Any]]:
        """Sends a request to one replica after another until the answer is final.

        That is safe: Triumvir applies a request once, however often it is sent.
        """
        give_up, pause = time.monotonic() + self._patience, PAUSE
        in_doubt = False
        while True:
            try:
                status, answer = self._post_to(self._replicas[0], path, body)
            except InvalidURL:
                # The address is none.
                raise
            except (OSError, HTTPException, ValueError) as error:
                # A replica that has crashed may have forwarded the request before.
                status, answer = 0, {"retry": "same-request", "detail": repr(error)}
            if answer.get("retry") != "same-request":
                # A refusal says nothing about the requests before it.
                if in_doubt and status != 409:
                    answer["applied"] = "unknown"
                return status, answer
            in_doubt = in_doubt or answer.get("applied") != "not-applied"
            if time.monotonic() > give_up:
                raise Unknown(answer)
            log.warning("asking another replica than %s: %s", self._replicas[0], answer["detail"])
            self._replicas.rotate(-1)
            time.sleep(pause)
            pause = min(2 * pause, PAUSE_MAX)

    def _post_to(
        self, replica: str, path: str, body: object
    ) -> tuple[int, dict[str, Any]]:
        if self._tls:
            connection = HTTPSConnection(replica, timeout=ANSWER_TIMEOUT, context=self._tls)
        else:
            connection = HTTPConnection(replica, timeout=ANSWER_TIMEOUT)
        headers = {"Content-Type": "application/json"}
        with closing(connection):
            connection.request(
                "POST", f"/v1/transactions{path}", json.dumps(body), headers
            )
            response = connection.getresponse()
            return response.status, json.load(response)
