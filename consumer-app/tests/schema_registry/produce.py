"""Usage: produce.py BOOTSTRAP REGISTRY_URL. Writes records to topic t, and prints what Python's decoders make of each."""

import json
import sys
import uuid
from datetime import datetime, timezone
from decimal import Decimal

from confluent_kafka import Producer
from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory, text_format
from google.protobuf import timestamp_pb2  # noqa: F401 (adds the file to the pool)

producer = Producer({"bootstrap.servers": sys.argv[1]})
registry = SchemaRegistryClient({"url": sys.argv[2], "timeout": 60})
# The default strategy needs an endpoint that this registry lacks.
CONF = {"subject.name.strategy.type": "TOPIC"}


def context(subject):
    return SerializationContext(subject, MessageField.VALUE)


def plain(value):
    if isinstance(value, datetime):
        return round(value.timestamp() * 1000)
    return value.decode("latin-1") if isinstance(value, bytes) else str(value)


def send(data, **expected):
    producer.produce("t", data)
    print(json.dumps(expected, default=plain))


def reference(name, schema):
    registry.register_schema(name, schema)
    return SchemaReference(name, name, 1)


def record(name, *more, **fields):
    return {"type": "record", "name": name, "fields": [{"name": n, "type": t} for n, t in fields.items()] + list(more)}


def avro():
    currency = {"type": "enum", "name": "pay.Currency", "symbols": ["EUR", "CHF"]}
    amount = {"type": "bytes", "logicalType": "decimal", "precision": 24, "scale": 2}
    money = Schema(json.dumps(record("pay.Money", amount=amount, currency=currency)), "AVRO")
    writer = record(
        "pay.Payment", id="int", total="pay.Money", note=["null", "string"], raw="bytes", rate="float",
        at={"type": "long", "logicalType": "timestamp-millis"}, trace={"type": "string", "logicalType": "uuid"},
        tags={"type": "map", "values": {"type": "array", "items": "int"}},
    )
    reader = record(
        "pay.Payment",
        {"name": "memo", "aliases": ["note"], "type": ["string", "null"], "default": "unused"},
        {"name": "channel", "type": record("Channel", kind="string"), "default": {"kind": "web"}},
        {"name": "parent", "type": ["null", "long"], "default": None},
        total=record("pay.Money", amount=amount, currency={**currency, "symbols": ["OTHER", "EUR"], "default": "OTHER"}),
        id=["null", "long"], rate="double", tags={"type": "map", "values": {"type": "array", "items": "double"}},
    )
    serialize = AvroSerializer(registry, Schema(json.dumps(writer), "AVRO", [reference("pay.Money", money)]), conf=CONF)
    for total, code, note in [("12345678901234567890.10", "EUR", "é\n"), ("-0.05", "CHF", None), ("0.00", "EUR", "")]:
        data = serialize({
            "id": -7, "total": {"amount": Decimal(total), "currency": code}, "note": note, "raw": b"\0\xff", "rate": 0.1,
            "at": datetime(2026, 1, 31, tzinfo=timezone.utc), "trace": uuid.UUID(int=7), "tags": {"b": [1, 2], "a": []},
        }, context("avro"))
        written, resolved = (AvroDeserializer(registry, s, conf=CONF)(data, context("avro")) for s in (None, json.dumps(reader)))
        # Python widens a float to a double, which adds digits.
        written["rate"] = float(f"{written['rate']:.7g}")
        send(data, name="pay.Payment", json=written, reader=reader, resolved=resolved)
    for name, value in [("string", "text"), ("bytes", b"\x02\xff")]:
        send(AvroSerializer(registry, json.dumps(name), conf=CONF)(value, context(name)), json=value)


def protobuf():
    pool = descriptor_pool.Default()
    file = text_format.Parse("""
        name: "pay.proto" package: "pay" syntax: "proto3" dependency: "google/protobuf/timestamp.proto"
        message_type {
            name: "Charge"
            field { name: "created_at" number: 1 label: LABEL_OPTIONAL type: TYPE_MESSAGE type_name: ".google.protobuf.Timestamp" }
            nested_type { name: "Line" field { name: "sku" number: 1 label: LABEL_REPEATED type: TYPE_BYTES } }
        }
        message_type { name: "Refund" field { name: "id" number: 1 label: LABEL_OPTIONAL type: TYPE_INT64 } }
    """, descriptor_pb2.FileDescriptorProto())
    pool.Add(file)
    for name, fields in [("pay.Charge", {"created_at": {"seconds": 9}}), ("pay.Charge.Line", {"sku": [b"\xff"]}), ("pay.Refund", {"id": 7})]:
        cls = message_factory.GetMessageClass(pool.FindMessageTypeByName(name))
        message = cls(**fields)
        send(ProtobufSerializer(cls, registry, CONF)(message, context("proto")), name=name, json=json_format.MessageToDict(message))


def json_schema():
    draft = {"$schema": "http://json-schema.org/draft-07/schema#"}
    customer = reference("customer.json", Schema(json.dumps({**draft, "type": "object", "required": ["name"]}), "JSON"))
    order = Schema(json.dumps({**draft, "title": "Order", "properties": {"customer": {"$ref": "customer.json"}}}), "JSON", [customer])
    value = {"customer": {"name": "Zoë"}}
    send(JSONSerializer(order, registry, conf=CONF)(value, context("json")), name="Order", json=value)


avro()
protobuf()
json_schema()
assert producer.flush(60) == 0
