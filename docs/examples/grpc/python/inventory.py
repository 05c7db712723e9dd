"""An inventory that participates in transactions. It needs no library of Triumvir, only what build.sh generates."""

import json
import os
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress

import grpc
import participant_pb2 as pb
import psycopg
from participant_pb2_grpc import ParticipantServicer, add_ParticipantServicer_to_server
from psycopg_pool import ConnectionPool

RESERVE = "INSERT INTO reservations VALUES ($1, 'reserved', $2, $3, $4) ON CONFLICT DO NOTHING"
TAKE = "UPDATE stock SET available = available - $1 WHERE item = $2 AND available >= $1"
END = "UPDATE reservations SET state = $1 WHERE txn = $2 AND state IN ('reserved', $1)"
STATE = "SELECT state FROM reservations WHERE txn = $1"
REMEMBER = "INSERT INTO reservations VALUES ($1, 'released') ON CONFLICT DO NOTHING"
RELEASE = """
    WITH released AS (
        UPDATE reservations SET state = 'released' WHERE txn = $1 AND state = 'reserved' RETURNING item, quantity)
    UPDATE stock SET available = available + quantity FROM released WHERE stock.item = released.item"""
THREADS = 10


def key(request: pb.PrepareRequest | pb.CommitRequest | pb.AbortRequest) -> str:
    """Identifies a reservation."""
    return f"{request.transaction}/{request.participant}"


def wanted(request: str, context: grpc.ServicerContext) -> tuple[str, str, int]:
    with suppress(KeyError, TypeError, ValueError):
        fields = json.loads(request)
        order, item, quantity = fields["order"], fields["item"], fields["quantity"]
        if (type(order), type(item), type(quantity)) == (str, str, int) and 0 < quantity < 2**31:
            return order, item, quantity
    context.abort(grpc.StatusCode.INVALID_ARGUMENT, "order, item and a positive quantity are needed")


class Inventory(ParticipantServicer):
    def __init__(self, pool: ConnectionPool) -> None:
        self.pool = pool

    @contextmanager
    def transaction(self, context: grpc.ServicerContext) -> Iterator[psycopg.RawCursor]:
        """Commits at the end of its block."""
        try:
            with self.pool.connection() as connection, psycopg.RawCursor(connection) as cursor:
                yield cursor
        except psycopg.Error as error:
            context.abort(grpc.StatusCode.INTERNAL, str(error))

    def Prepare(self, request: pb.PrepareRequest, context: grpc.ServicerContext) -> pb.PrepareResponse:
        order, item, quantity = wanted(request.request, context)
        with self.transaction(context) as local:
            # A copy of this call waits at this row, and then gets the same vote.
            is_new = local.execute(RESERVE, [key(request), order, item, quantity]).rowcount == 1
            if is_new and local.execute(TAKE, [quantity, item]).rowcount == 0:
                local.execute(END, ["released", key(request)])
            [(state,)] = local.execute(STATE, [key(request)])
        if state == "released":
            return pb.PrepareResponse(no=pb.No(word="sold-out", text=f"cannot reserve {quantity} of {item}"))
        return pb.PrepareResponse(yes=pb.Yes())

    def Commit(self, request: pb.CommitRequest, context: grpc.ServicerContext) -> pb.CommitResponse:
        with self.transaction(context) as local:
            if local.execute(END, ["sold", key(request)]).rowcount == 0:
                context.abort(grpc.StatusCode.DATA_LOSS, "the reservation is lost")
        return pb.CommitResponse()

    def Abort(self, request: pb.AbortRequest, context: grpc.ServicerContext) -> pb.AbortResponse:
        with self.transaction(context) as local:
            for statement in REMEMBER, RELEASE:
                local.execute(statement, [key(request)])
        return pb.AbortResponse()


def main() -> None:
    with ConnectionPool(os.environ["INVENTORY_URL"], max_size=THREADS) as pool:
        server = grpc.server(ThreadPoolExecutor(THREADS))
        add_ParticipantServicer_to_server(Inventory(pool), server)
        server.add_insecure_port(os.environ["INVENTORY_ADDRESS"])
        server.start()
        server.wait_for_termination()


if __name__ == "__main__":
    main()
