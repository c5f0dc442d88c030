"""The Python side of python.rs. Each step reads JSON from the standard input."""

import base64
import json
import pathlib
import struct
import sys
import tempfile

import grpc_tools
from google.protobuf import any_pb2, duration_pb2, field_mask_pb2, struct_pb2, timestamp_pb2, wrappers_pb2  # noqa: F401
from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory
from grpc_tools import protoc


def compile_texts(texts):
    """Prints one Base64 descriptor for each text."""
    with tempfile.TemporaryDirectory() as directory:
        names = [f"s{index}.proto" for index in range(len(texts))]
        for name, text in zip(names, texts):
            # Protoc warns of each unused import.
            pathlib.Path(directory, name).write_text(text.replace("import ", "import public "), encoding="utf-8")
        output, builtin = pathlib.Path(directory, "set"), pathlib.Path(grpc_tools.__file__).parent / "_proto"
        assert protoc.main(["protoc", f"-I{directory}", f"-I{builtin}", f"-o{output}", *names]) == 0
        files = {file.name: file for file in descriptor_pb2.FileDescriptorSet.FromString(output.read_bytes()).file}
    for name in names:
        print(base64.b64encode(files[name].SerializeToString()).decode())


def agree(ours, theirs, typed):
    if isinstance(theirs, dict):
        return isinstance(ours, dict) and ours.keys() == theirs.keys() and all(agree(ours[k], theirs[k], typed) for k in ours)
    if isinstance(theirs, list):
        return isinstance(ours, list) and len(ours) == len(theirs) and all(agree(a, b, typed) for a, b in zip(ours, theirs))
    if typed and type(ours) is int and isinstance(theirs, str):
        return str(ours) == theirs
    if isinstance(ours, float) and isinstance(theirs, float) and ours != theirs:
        # Python prints some 32-bit floats with more digits than necessary.
        return float(f"{theirs:.9g}") == theirs and struct.pack("f", ours) == struct.pack("f", theirs)
    return ours == theirs and isinstance(ours, bool) == isinstance(theirs, bool)


def compare(cases):
    """Prints the number of records, all of which agree."""
    pool, count = descriptor_pool.Default(), 0
    for case in cases:
        file = pool.AddSerializedFile(base64.b64decode(case["descriptor"]))
        message_class = message_factory.GetMessageClass(file.message_types_by_name["M0"])
        for record in case["records"]:
            message = message_class.FromString(base64.b64decode(record["data"]))
            theirs = json_format.MessageToDict(message)
            assert agree(json.loads(record["json"]), theirs, False), (file.name, record["json"], theirs)
            theirs = json_format.MessageToDict(message, preserving_proto_field_name=True, always_print_fields_with_no_presence=True)
            assert agree(record["typed"], theirs, True), (file.name, record["typed"], theirs)
            count += 1
    print(count)


{"compile": compile_texts, "compare": compare}[sys.argv[1]](json.load(sys.stdin.buffer))
