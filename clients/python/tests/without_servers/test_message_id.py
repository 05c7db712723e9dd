"""The ids of messages, in the classes of the brokers' clients. tests/brokers/receiving.rs has real deliveries."""

import uuid
from types import SimpleNamespace

import pytest
from libraries import need

from triumvir import message_id

pika, proton, Msg = need("pika"), need("proton"), need("nats.aio.msg").Msg


def record(headers):
    """As in kafka-python and aiokafka."""
    return SimpleNamespace(topic="orders", partition=3, offset=0, timestamp=17, headers=headers)


@pytest.mark.parametrize(
    ("message", "wanted"),
    [
        (record([("kind", None), ("triumvir_id", b"ours")]), "ours"),
        (record(()), "orders/3/0/17"),
        (record([("triumvir_id", b"ours"), ("triumvir_topic", b"orders")]), "ours"),
        (record([("triumvir_id", b"copied"), ("triumvir_topic", b"carts")]), "orders/3/0/17"),
        (Msg(None, headers={"Nats-Msg-Id": "ours"}), "ours"),
        (Msg(None, reply="$JS.ACK.shop.packer.2.7.9.1800000000000001000.0"), "shop/7/1800000000000001"),
        (pika.BasicProperties(message_id="ours"), "ours"),
        (proton.Message(id=proton.ulong(0)), "0"),
        (proton.Message(id=b"binary"), "binary"),
        (proton.Message(id=uuid.UUID(int=0)), str(uuid.UUID(int=0))),
    ],
)
def test_each_client_has_its_place_for_the_id(message, wanted):
    assert message_id(message) == wanted


@pytest.mark.parametrize("message", [Msg(None), pika.BasicProperties(), proton.Message()])
def test_a_message_without_an_id_is_refused(message):
    with pytest.raises(ValueError, match="no id"):
        message_id(message)


@pytest.mark.parametrize(
    "message",
    [
        record([("triumvir_id", b"ours"), ("id", b"7")]),
        Msg(None, headers={"id": "7"}),
        pika.BasicProperties(headers={"id": 7}),
        proton.Message(properties={"id": "7"}),
    ],
)
def test_the_id_can_be_in_another_header(message):
    assert message_id(message, header="id") == "7"
    with pytest.raises(ValueError, match="no header 'other'"):
        message_id(message, header="other")


def test_the_delivery_tag_of_pika_is_no_id():
    with pytest.raises(TypeError, match="pass the properties"):
        message_id(pika.spec.Basic.Deliver(delivery_tag=1))
