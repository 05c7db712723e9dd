"""A retry gets its arguments as the first attempt has found them, or there is none."""

import io
import os
from typing import Annotated

import project  # noqa: F401
import pytest
import servers
from django.db import connections
from django.test import RequestFactory
from fastapi import BackgroundTasks, Depends, FastAPI, Form, Request, UploadFile
from fastapi.testclient import TestClient
from pydantic import BaseModel
from sqlalchemy import JSON, ForeignKey, create_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column, relationship, sessionmaker

from triumvir import AsyncTriumvir, Conflict, Triumvir
from triumvir.django import atomic, current

pytestmark = pytest.mark.usefixtures("triumvir_cluster")
triumvir = Triumvir()


def after_a_conflict(transaction, result):
    if transaction.id == transaction.first_attempt:
        raise Conflict("a lock")
    return result


@pytest.mark.parametrize("size", [1000, 2_000_000], ids=["in memory", "on disk"])
def test_a_route_reads_its_upload_again(size):
    app = FastAPI()

    class Fields(BaseModel):
        file: list[UploadFile]

    @app.post("/argument")
    @triumvir.transaction
    def argument(transaction, file: UploadFile):
        return after_a_conflict(transaction, len(file.file.read()))

    @app.post("/model")
    @AsyncTriumvir().transaction
    async def model(transaction, fields: Annotated[Fields, Form()]):
        return after_a_conflict(transaction, len(await fields.file[0].read()))

    @app.post("/request")
    @AsyncTriumvir().transaction
    async def request(transaction, request: Request):
        return after_a_conflict(transaction, len(await (await request.form())["file"].read()))

    @app.post("/closure")
    def closure(file: UploadFile):
        return triumvir.transact(lambda transaction: after_a_conflict(transaction, len(file.file.read())))

    for path in "/argument", "/model", "/request", "/closure":
        assert TestClient(app).post(path, files={"file": b"x" * size}).json() == size, path


@pytest.mark.parametrize("size", [1000, 3_000_000], ids=["in memory", "on disk"])
def test_a_view_of_django_reads_its_upload_again(size):
    view = atomic("orders")(lambda request: after_a_conflict(current(), len(request.FILES["file"].read())))
    assert view(RequestFactory().post("/", {"file": io.BytesIO(b"x" * size)})) == size
    connections.close_all()


def test_a_background_task_runs_once():
    app, sent = FastAPI(), []

    @app.post("/")
    @triumvir.transaction
    def route(transaction, tasks: BackgroundTasks):
        after_a_conflict(transaction, tasks.add_task(sent.append, 1))

    assert (TestClient(app).post("/").status_code, sent) == (200, [1])


class Base(DeclarativeBase):
    pass


class Account(Base):
    __tablename__ = "accounts"
    id: Mapped[int] = mapped_column(primary_key=True)
    balance: Mapped[int]
    notes = mapped_column(JSON)
    parent = mapped_column(ForeignKey("accounts.id"))
    children: Mapped[list[Account]] = relationship()


@pytest.mark.parametrize("is_loaded", [True, False], ids=["detached", "lazy"])
def test_an_object_of_a_dependency_is_charged_once(is_loaded):
    own, other = (create_engine("postgresql+psycopg:///orders") for _ in range(2))
    app, client = FastAPI(), Triumvir(databases={"orders": sessionmaker(own)})
    Base.metadata.drop_all(own)
    Base.metadata.create_all(own)
    servers.query("orders", "insert into accounts values (-2, 100, '[]', null), (-1, 100, '[]', -2)")

    def load():
        with sessionmaker(other, autoflush=False)() as session:
            account = session.get(Account, -2)
            session.close() if is_loaded and account.children else session.expire(account)
            yield account

    @app.post("/")
    @client.transaction
    def charge(transaction, account: Annotated[Account, Depends(load)]):
        account.balance -= 10
        account.notes.append("charged")
        account.children[0].balance -= 5
        account.children.append(Account(balance=15))
        with transaction.at("orders") as orders:
            orders.merge(account)
        after_a_conflict(transaction, None)

    TestClient(app).post("/")
    found = servers.query("orders", "select balance, notes from accounts order by id")
    own.dispose()
    other.dispose()
    assert found == [(90, ["charged"]), (95, []), (15, None)]


def test_work_that_has_consumed_an_argument_is_not_retried():
    work = triumvir.transaction(lambda transaction, use, given: after_a_conflict(transaction, use(given)))
    reading, writing = os.pipe()
    os.close(writing)
    with open(reading) as pipe:
        for given in pipe, iter([1]), (one for one in [1]), map(str, [1]):
            with pytest.raises(Conflict):
                work(list, given=given)
    assert work(len, [iter([1]), (one for one in [1])]) == 2


def test_a_file_is_rewound_unless_it_was_written():
    source, log = io.StringIO("header\nrow"), io.StringIO()
    source.readline()
    triumvir.transact(lambda transaction, a, b: after_a_conflict(transaction, b.write(a.read())), source, log)
    assert log.getvalue() == "rowrow"
