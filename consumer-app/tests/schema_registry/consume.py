"""Usage: consume.py BOOTSTRAP REGISTRY_URL COUNT. Reads records from topic t, whose keys name their formats, and prints
what Confluent's deserializers make of each."""

import io
import json
import sys
import tempfile
from pathlib import Path

from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer
from confluent_kafka.schema_registry.common.serde import SchemaId
from confluent_kafka.schema_registry.json_schema import JSONDeserializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory
from grpc_tools import protoc

registry = SchemaRegistryClient({"url": sys.argv[2], "timeout": 60})
# The default strategy needs an endpoint that this registry lacks.
CONF = {"subject.name.strategy.type": "TOPIC"}
CONTEXT = SerializationContext("t", MessageField.VALUE)


def avro(data):
    return AvroDeserializer(registry, return_record_name=True, conf=CONF)(data, CONTEXT)


def json_schema(data):
    return JSONDeserializer(None, schema_registry_client=registry, conf=CONF)(data, CONTEXT)


def compile_proto(schema):
    """Python requests a descriptor, but this registry returns the registered text, so protoc compiles that."""
    files = {it.name: registry.get_version(it.subject, it.version).schema for it in schema.references}
    with tempfile.TemporaryDirectory() as directory:
        for name, file in {**files, "root.proto": schema}.items():
            Path(directory, name).write_text(file.schema_str)
        output = Path(directory, "descriptors")
        assert protoc.main(["protoc", f"-I{directory}", "--include_imports", f"-o{output}", "root.proto"]) == 0
        return descriptor_pb2.FileDescriptorSet.FromString(output.read_bytes()).file


def protobuf(data):
    frame = SchemaId("PROTOBUF")
    frame.from_bytes(io.BytesIO(data))
    files = compile_proto(registry.get_schema(frame.id))
    pool = descriptor_pool.DescriptorPool()
    for file in files:
        pool.Add(file)
    name, level = files[-1].package, files[-1].message_type
    for index in frame.message_indexes:
        name, level = f"{name}.{level[index].name}", level[index].nested_type
    cls = message_factory.GetMessageClass(pool.FindMessageTypeByName(name))
    return [name, json_format.MessageToDict(ProtobufDeserializer(cls, CONF)(data, CONTEXT))]


def plain(value):
    return list(value) if isinstance(value, bytes) else f"{type(value).__name__} {value}"


consumer = Consumer({"bootstrap.servers": sys.argv[1], "group.id": "python", "enable.auto.commit": False})
consumer.assign([TopicPartition("t", 0, 0)])
for _ in range(int(sys.argv[3])):
    record = consumer.poll(60)
    deserialize = {b"avro": avro, b"protobuf": protobuf, b"json": json_schema}[record.key()]
    print(json.dumps(deserialize(record.value()), default=plain))
consumer.close()
