"""Prints builtin.txt from confluent-kafka[protobuf] 2.16.1, googleapis-common-protos (both Apache-2.0) and protobuf (BSD-3-Clause)."""

import base64
import importlib
import pkgutil
import re

for package in ("confluent_kafka.schema_registry.confluent", "google.type", "google.protobuf"):
    for module in pkgutil.walk_packages(importlib.import_module(package).__path__, package + "."):
        if module.name.endswith("_pb2") and not re.search("internal|testdata|util|edition|options|features", module.name):
            file = importlib.import_module(module.name).DESCRIPTOR
            print(file.name, base64.b64encode(file.serialized_pb).decode())
