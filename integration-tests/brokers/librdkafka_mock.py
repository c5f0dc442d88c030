"""librdkafka's mock cluster as an application starts it, and librdkafka as the producer and the reference consumer.

    serve PACKAGE                           runs three brokers of that package until killed, and prints their addresses
    produce SERVERS TOPIC CODEC COUNT       writes COUNT records to each partition
    records SERVERS TOPIC                   prints the topic's records as JSON
    committed SERVERS TOPIC GROUP           prints the group's offsets as JSON, by partition
"""

import ctypes
import json
import signal
import sys
from pathlib import Path

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Producer, TopicPartition

RD_KAFKA_PRODUCER = 0
TIMEOUT = 60


def serve(package):
    """Calls the package's C library directly, because an old confluent-kafka has no module for the current Python."""
    pointer, text, size, integer = ctypes.c_void_p, ctypes.c_char_p, ctypes.c_size_t, ctypes.c_int
    [path] = Path(package).glob("confluent_kafka.libs/librdkafka*")
    library = ctypes.CDLL(path)

    def function(name, result, *arguments):
        return ctypes.CFUNCTYPE(result, *arguments)((name, library))

    new_config = function("rd_kafka_conf_new", pointer)
    set_config = function("rd_kafka_conf_set", integer, pointer, text, text, text, size)
    new_client = function("rd_kafka_new", pointer, integer, pointer, text, size)
    cluster_of = function("rd_kafka_handle_mock_cluster", pointer, pointer)
    addresses_of = function("rd_kafka_mock_cluster_bootstraps", text, pointer)

    error = ctypes.create_string_buffer(512)
    config = new_config()
    if set_config(config, b"test.mock.num.brokers", b"3", error, len(error)):
        sys.exit(error.value.decode())
    owner = new_client(RD_KAFKA_PRODUCER, config, error, len(error))
    if not owner:
        sys.exit(error.value.decode())
    print(addresses_of(cluster_of(owner)).decode(), flush=True)
    signal.pause()


def partitions(client, topic):
    """The mock creates a topic when a producer requests its metadata."""
    return sorted(client.list_topics(topic, timeout=TIMEOUT).topics[topic].partitions)


def produce(servers, topic, codec, count):
    def check(error, _):
        if error:
            raise KafkaException(error)

    producer = Producer({"bootstrap.servers": servers, "compression.type": codec, "on_delivery": check})
    for partition in partitions(producer, topic):
        for index in range(int(count)):
            # The value repeats itself, because librdkafka sends a batch uncompressed if compression does not shrink it.
            value = None if index % 7 == 6 else f"{codec} {index} " * 10
            producer.produce(topic, value, f"{partition}-{index}", partition, headers=[("codec", codec), ("null", None)])
    if producer.flush(TIMEOUT):
        sys.exit("records were not acknowledged")


def records(servers, topic):
    def text(data):
        return None if data is None else data.decode()

    consumer = Consumer({"bootstrap.servers": servers, "group.id": "reference", "enable.auto.commit": False, "enable.partition.eof": True})
    unread, found = set(partitions(consumer, topic)), []
    consumer.assign([TopicPartition(topic, partition, OFFSET_BEGINNING) for partition in unread])
    while unread:
        record = consumer.poll(TIMEOUT)
        if record is None:
            sys.exit(f"no end of the partitions {unread}")
        elif not record.error():
            found.append({
                "partition": record.partition(),
                "offset": record.offset(),
                "key": text(record.key()),
                "value": text(record.value()),
                "headers": [(name, text(value)) for name, value in record.headers() or []],
            })
        elif record.error().code() == KafkaError._PARTITION_EOF:
            unread.discard(record.partition())
        else:
            raise KafkaException(record.error())
    consumer.close()
    json.dump(sorted(found, key=lambda record: (record["partition"], record["offset"])), sys.stdout)


def committed(servers, topic, group):
    consumer = Consumer({"bootstrap.servers": servers, "group.id": group})
    offsets = consumer.committed([TopicPartition(topic, partition) for partition in partitions(consumer, topic)], TIMEOUT)
    consumer.close()
    json.dump({one.partition: one.offset for one in offsets if one.offset >= 0}, sys.stdout)


{"serve": serve, "produce": produce, "records": records, "committed": committed}[sys.argv[1]](*sys.argv[2:])
