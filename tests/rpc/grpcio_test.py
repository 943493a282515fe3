#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: grpcio can call our server and be called by our client, with every kind of method.

    grpcio_test.py GRPC_SERVER GRPC_CLIENT ECHO_PROTO
"""
import concurrent.futures
import importlib
import pathlib
import subprocess
import sys
import tempfile
import threading

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
try:
    import grpc
    from harness.serving import serving
except ImportError:
    sys.exit(77)

SERVER, CLIENT, PROTO = sys.argv[1:]
TEXT = "héllo " * 200
with tempfile.TemporaryDirectory() as folder:
    subprocess.run(["protoc", "-I", pathlib.Path(PROTO).parent, "--python_out", folder, PROTO], check=True)
    sys.path.insert(0, folder)
    Note = importlib.import_module("echo_pb2").Note
CODEC = (Note.SerializeToString, Note.FromString)


def failure_of(call, *args, **options):
    try:
        result = call(*args, **options)
        list(result)
    except grpc.RpcError as error:
        return error.code().name, error.details()
    raise AssertionError("the call succeeded")


def call_our_server(channel):
    say = channel.unary_unary("/example.Echo/Say", *CODEC)
    repeat = channel.unary_stream("/example.Echo/Repeat", *CODEC)
    count = channel.stream_unary("/example.Echo/Count", *CODEC)
    chat = channel.stream_stream("/example.Echo/Chat", *CODEC)
    for compression in grpc.Compression:
        assert say(Note(text=TEXT * 1000), compression=compression).text == TEXT * 1000
    _, call = say.with_call(Note(), metadata=[("request-id-bin", b"\0\xff")])
    assert ("request-id-bin", b"\0\xff") in call.trailing_metadata()
    assert [n.count for n in repeat(Note(count=300))] == list(range(1, 301))
    assert count(iter([Note()] * 7)).count == 7
    assert [n.text for n in chat(Note(text=t) for t in "abc")] == list("abc")
    assert failure_of(repeat, Note(text="é%\n")) == ("INVALID_ARGUMENT", 'how often? "é%\n" has no count')
    assert failure_of(repeat, Note(text="x" + "é" * 999))[1] == 'how often? "x' + "é" * 505
    assert failure_of(say, Note(delay_ms=600000), timeout=0.1)[0] == "DEADLINE_EXCEEDED"
    assert failure_of(say, Note(text="x" * 5000000), compression=grpc.Compression.Gzip)[0] == "RESOURCE_EXHAUSTED"
    assert failure_of(channel.unary_unary("/example.Echo/Say"), b"\xff")[0] == "INTERNAL"
    assert failure_of(channel.unary_unary("/example.Echo/Shout"), b"")[0] == "UNIMPLEMENTED"
    endless = repeat(Note(count=2**31, delay_ms=1))
    next(endless)
    endless.cancel()
    check = channel.unary_unary("/grpc.health.v1.Health/Check")
    assert check(b"") == check(b"\x0a\x0cexample.Echo") == b"\x08\x01"
    assert failure_of(check, b"\x0a\x01x")[0] == "NOT_FOUND"
    reflect = channel.stream_stream("/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo")
    services, symbol = reflect(iter([b"\x3a\x00", b"\x22\x10example.Echo.Say"]))
    assert b"example.Echo" in services and b"echo.proto" in symbol and b"delay_ms" in symbol


def their_say(note, context):
    if note.text == "verbose":
        context.abort(grpc.StatusCode.INVALID_ARGUMENT, "e" * 100000)
    if note.delay_ms:
        ended = threading.Event()
        if context.add_callback(ended.set):
            ended.wait(note.delay_ms / 1000)
    return note


def their_repeat(note, context):
    if not note.count:
        context.abort(grpc.StatusCode.INVALID_ARGUMENT, f'how often? "{note.text}" has no count')
    return (Note(text=note.text, count=i + 1) for i in range(note.count))


def run_our_client(address):
    text = "é" * 300
    output = subprocess.run([CLIENT, address, text], check=True, capture_output=True, text=True).stdout
    expected = (f"{text}\nSay: OK \n1\n2\n/example.Echo/Repeat: OK \n3\n/example.Echo/Count: OK \n"
                "2\n2\n/example.Echo/Chat: OK \n"
                f'/example.Echo/Repeat: INVALID_ARGUMENT how often? "{text}" has no count\n'
                "Say: DEADLINE_EXCEEDED")
    assert output.startswith(expected), output


with serving(SERVER) as ours, grpc.insecure_channel(ours, [("grpc.enable_http_proxy", 0)]) as opened:
    call_our_server(opened)
    run_our_client(ours)

theirs = grpc.server(concurrent.futures.ThreadPoolExecutor(4), compression=grpc.Compression.Gzip)
theirs.add_generic_rpc_handlers([grpc.method_handlers_generic_handler("example.Echo", {
    "Say": grpc.unary_unary_rpc_method_handler(their_say, *reversed(CODEC)),
    "Repeat": grpc.unary_stream_rpc_method_handler(their_repeat, *reversed(CODEC)),
    "Count": grpc.stream_unary_rpc_method_handler(lambda notes, _: Note(count=len(list(notes))), *reversed(CODEC)),
    "Chat": grpc.stream_stream_rpc_method_handler(lambda notes, _: notes, *reversed(CODEC)),
})])
port = theirs.add_insecure_port("127.0.0.1:0")
theirs.start()
run_our_client(f"127.0.0.1:{port}")
said = subprocess.run([CLIENT, f"127.0.0.1:{port}", "verbose"], capture_output=True, check=False).stdout
assert said.startswith(b"Say: RESOURCE_EXHAUSTED the metadata or the status"), said[:200]
theirs.stop(0).wait()
print("grpcio works as client and as server")
