"""Commits over plain HTTP what a program prepares, with a key at another participant.

Usage: plain.py PROGRAM… NUMBER PARTICIPANT. The program gets the number, and the statements `first` and `last`.
"""

import json
import os
import ssl
import subprocess
import sys
import time
from contextlib import closing
from http.client import HTTPSConnection
from typing import Any


def post(path: str, body: object) -> tuple[int, dict[str, Any]]:
    """Sends a request about transactions to the last replica, until the answer is final."""
    credentials = os.environ["TRIUMVIR_CREDENTIALS"]
    tls = ssl.create_default_context(cafile=f"{credentials}/ca.crt")
    tls.load_cert_chain(f"{credentials}/tls.crt", f"{credentials}/tls.key")
    replica = os.environ["TRIUMVIR_REPLICAS"].split(",")[-1]
    while True:
        with closing(HTTPSConnection(replica, context=tls)) as connection:
            connection.request(
                "POST", f"/v1/transactions{path}", json.dumps(body), {"Content-Type": "application/json"}
            )
            response = connection.getresponse()
            answer = json.load(response)
        if answer.get("retry") != "same-request":
            return response.status, answer
        time.sleep(0.1)


def main() -> None:
    *program, number, participant = sys.argv[1:]
    participants = {"participants": ["orders"]}
    status, begun = post("", participants)
    assert status == 200, begun
    (orders,) = begun["participants"]
    subprocess.run([*program, number, "; ".join(orders["first"]), "; ".join(orders["last"])], check=True)
    other = {"at": participant, "operations": [{"put": {"key": number, "value": "book"}}]}
    status, answer = post(f"/{begun['id']}/commit", {"parts": [{"at": "orders", "prepared": True}, other]})
    if status not in (200, 202):
        aborted = post(f"/{begun['id']}/abort", participants)
        assert aborted[0] == 200, aborted
        sys.exit(answer["detail"])


if __name__ == "__main__":
    main()
