#!/usr/bin/env python3
"""Prints keys.tsv: each key of the real clients, and the clients that have it.

Needs confluent-kafka, kcat and Java. Each argument is a class path with one release of kafka-clients.
"""
import collections
import pathlib
import re
import subprocess
import sys

import confluent_kafka


def output(*command):
    return subprocess.run(command, check=True, capture_output=True, text=True).stdout


def add(client, pattern, text):
    for key in re.findall(pattern, text, re.MULTILINE):
        clients[key].add(client)


clients = collections.defaultdict(set)
package = pathlib.Path(confluent_kafka.__file__).parent
library = next(package.parent.glob("confluent_kafka.libs/librdkafka*"))
show = f"from ctypes import *; CDLL('{library}').rd_kafka_conf_properties_show(c_void_p.in_dll(CDLL(None), 'stdout'))"
add("librdkafka", r"^([a-z]\S+) +\|", output(sys.executable, "-c", show) + output("kcat", "-X", "list"))
for class_path in sys.argv[1:]:
    keys = output("java", "-cp", class_path, pathlib.Path(__file__).with_name("ClientKeys.java"))
    for client in ("consumer", "producer", "admin"):
        add(client, rf"^{client}\t(\S+)", keys)
# The registry client prints no list, so these are the keys that its source reads.
for source in package.glob("schema_registry/_sync/*.py"):
    add("registry", r"""conf\w*\.(?:pop|get)\(\s*['"]([a-z.]+)['"]""", source.read_text())

kcat = re.search(r"Version (\S+)", output("kcat", "-V"))[1]
java = ", ".join(re.search(r"kafka-clients-([\d.]+)\.jar", path)[1] for path in sys.argv[1:])
print(f"# librdkafka {confluent_kafka.libversion()[0]}; kcat {kcat}; confluent-kafka {confluent_kafka.__version__}; Java {java}")
for key, names in sorted(clients.items()):
    print(key, " ".join(sorted(names)), sep="\t")
