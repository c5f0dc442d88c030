"""Prints builtin.txt from confluent-kafka[protobuf] 2.16.1 and its googleapis-common-protos (both Apache-2.0)."""

import base64
import importlib
import pkgutil

for package in ("confluent_kafka.schema_registry.confluent", "google.type"):
    for module in pkgutil.walk_packages(importlib.import_module(package).__path__, package + "."):
        if module.name.endswith("_pb2"):
            file = importlib.import_module(module.name).DESCRIPTOR
            print(file.name, base64.b64encode(file.serialized_pb).decode())
