#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: a message of Python's protobuf either reaches a handler whole, or is refused with the cause.

    messages_test.py MIRROR [COUNT [FIRST_SEED]]
"""
import importlib
import math
import pathlib
import random
import subprocess
import sys
import tempfile

HERE = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent))
try:
    import grpc
    from google.protobuf.descriptor import FieldDescriptor as Field
    from google.protobuf.descriptor_pb2 import FileDescriptorSet
    from harness.serving import serving
except ImportError:
    sys.exit(77)

COUNT = int(sys.argv[2]) if len(sys.argv) > 2 else 300
FIRST_SEED = int(sys.argv[3]) if len(sys.argv) > 3 else 0
with tempfile.TemporaryDirectory() as folder:
    subprocess.run(["protoc", "-I", HERE, "--python_out", folder, "--include_imports",
                    f"-o{folder}/set", "mirror.proto"], check=True)
    sys.path.insert(0, folder)
    Sample = importlib.import_module("mirror_pb2").Sample
    FILES = FileDescriptorSet.FromString(pathlib.Path(folder, "set").read_bytes()).file

RANGES = {Field.CPPTYPE_INT32: (-2**31, 2**31 - 1), Field.CPPTYPE_INT64: (-2**63, 2**63 - 1),
          Field.CPPTYPE_UINT32: (0, 2**32 - 1), Field.CPPTYPE_UINT64: (0, 2**64 - 1),
          Field.CPPTYPE_ENUM: (-5, 9)}


def scalar(rng, field):
    if field.cpp_type in RANGES:
        return rng.choice([0, 1, *RANGES[field.cpp_type], rng.randint(*RANGES[field.cpp_type])])
    if field.type == Field.TYPE_BOOL:
        return rng.random() < 0.5
    if field.type == Field.TYPE_BYTES:
        return rng.randbytes(rng.choice([0, 1, 300]))
    if field.type == Field.TYPE_STRING:
        return "".join(rng.choices("a \n\x01é世😀", k=rng.choice([0, 1, 5, 200])))
    # protobuf-c takes -0.0 for the default of a field without presence, as the manual says.
    return rng.choice([0.0, -0.0 if field.containing_oneof else 1.0, math.inf, math.nan, rng.uniform(-9, 9)])


def fill(rng, message, depth):
    message.SetInParent()
    if message.DESCRIPTOR.name == "Any":
        message.Pack(fill(rng, Sample(), depth + 1))
        return message
    for field in message.DESCRIPTOR.fields:
        kind, value = field.message_type, getattr(message, field.name)
        if rng.random() > 0.6 - 0.13 * depth:
            continue
        for _ in range(rng.randint(1, 3) if field.label == Field.LABEL_REPEATED else 1):
            if kind and kind.GetOptions().map_entry:
                key = scalar(rng, kind.fields[0])
                if kind.fields[1].message_type:
                    fill(rng, value[key], depth + 1)
                else:
                    value[key] = scalar(rng, kind.fields[1])
            elif kind:
                fill(rng, value.add() if field.label == Field.LABEL_REPEATED else value, depth + 1)
            elif field.label == Field.LABEL_REPEATED:
                value.append(scalar(rng, field))
            else:
                setattr(message, field.name, scalar(rng, field))
    return message


def nested(depth, inner=b"\x12\x01x"):
    """Puts `inner` in that many fields `next`. Each length takes three bytes."""
    lengths = (len(inner) + 4 * level for level in reversed(range(depth)))
    return b"".join(bytes([10, n & 127 | 128, n >> 7 & 127 | 128, n >> 14]) for n in lengths) + inner


def canonical(data):
    return Sample.FromString(data).SerializeToString(deterministic=True)


def check_refusals(mirror):
    def refusal(data):
        call = mirror.future(data)
        assert call.code().name == "INTERNAL", (data[:40], call.code())
        return call.details()

    for depth in 101, 50000:
        assert "100 levels" in refusal(nested(depth))
    for data in b"\xff", b"\x12\x05ab", nested(3, b"\x12\x05ab") + b"\x12\x01x", b"\x10\x01":
        assert "malformed" in refusal(data)
    halves = Sample(next={"base": 7}, words=["a"]).SerializeToString() + Sample(next={"text": "b"}).SerializeToString()
    for depth in 0, 90:
        assert '"next" (field 1) occurs twice' in refusal(nested(depth, halves))
    for name, fields in {"text": {"next": {}, "text": "admin\0x"}, "words": {"words": ["a", "\0"]},
                         "key": {"children": {"a\0": Sample()}}, "value": {"linux": {1: "\0"}},
                         "restrict": {"restrict": "a\0"}, "name": {"other": {"name": "\0a"}}}.items():
        for depth in 0, 90:
            text = refusal(nested(depth, Sample(**fields).SerializeToString()))
            assert "NUL" in text and f'"{name}' in text, text


def check_round_trips(mirror):
    objects = Sample()
    inner = objects.json
    for _ in range(33):
        inner = inner.get_or_create_struct("key")
    unknown, looks_deep = b"\xa2\x06\x01\x00", Sample(data=nested(500)).SerializeToString()
    for data in b"", unknown, looks_deep, objects.SerializeToString(), *map(nested, range(101)):
        assert canonical(mirror(data)) == canonical(data), data[:40]
    for seed in range(FIRST_SEED, FIRST_SEED + COUNT):
        data = fill(random.Random(seed), Sample(), 0).SerializeToString()
        assert canonical(mirror(data)) == canonical(data), f"{sys.argv[0]} {sys.argv[1]} 1 {seed}"


with serving(sys.argv[1], "127.0.0.1:0") as address, \
        grpc.insecure_channel(address, [("grpc.enable_http_proxy", 0)]) as channel:
    check_refusals(channel.unary_unary("/mirror.Mirror/Register"))
    check_round_trips(channel.unary_unary("/mirror.Mirror/Register"))
    fill_in = channel.unary_unary("/mirror.Mirror/Delete", Sample.SerializeToString, Sample.FromString)
    assert fill_in(Sample()) == Sample(base=-1, shade=0)
    assert fill_in(Sample(errno=0)) == Sample(shade=0)
    assert fill_in(Sample(requires=True)).HasField("restrict"), "a copied empty string is absent"
    reflect = channel.stream_stream("/grpc.reflection.v1.ServerReflection/ServerReflectionInfo")
    [described] = reflect(iter([b"\x22\x0dmirror.Mirror"]))
    assert len(FILES) == 5 and all(file.SerializeToString() in described for file in FILES)
