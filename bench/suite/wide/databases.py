# SPDX-License-Identifier: Apache-2.0
"""The rows of the clients for SQL and for Redis."""

import socket
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial

from .. import servers
from ..servers import Server, peers
from ..session import ROOT, output
from ..web_database import database_seconds, postgres
from .libraries import KB, MB
from .sides import Bench, Row, Turn, cpu_of

DATABASES = {"sqlite": ("SQLite", "sqlite3"), "postgres": ("PostgreSQL", "libpq"), "mysql": ("MariaDB", "Connector/C")}
BLOB_SIZES = MB, 10 * MB
TABLES = """CREATE TABLE articles (id integer PRIMARY KEY, title text, price double precision);
CREATE TABLE sales (id integer, title text, price double precision);
CREATE TABLE pictures (id integer PRIMARY KEY, image {blob});
INSERT INTO articles WITH RECURSIVE counted (n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM counted WHERE n < 449)
  SELECT 450 * a.n + b.n, 'the title of an article', b.n / 100.0 FROM counted a, counted b ORDER BY 1;
"""
# PostgreSQL would compress bytes that repeat.
BLOBS = {"sqlite": "randomblob({0})", "mysql": "REPEAT(UNHEX(MD5(1)), {0} / 16)",
         "postgres": "(SELECT string_agg(decode(md5(n::text), 'hex'), '') FROM generate_series(1, {0} / 16) n)"}
JOIN = """SELECT a.id, b.title, c.price FROM articles a JOIN articles b ON b.id = a.id + 1 JOIN articles c ON c.id = a.id + 2
WHERE a.id = $1 AND """


@contextmanager
def mariadb() -> Iterator[tuple[str, int]]:
    # The server gives up root, and may not reach the session's folder then.
    with tempfile.TemporaryDirectory(dir="/tmp") as folder, peers.Measured("", 0) as group:
        group.spawn("mariadb", [ROOT / "tests/db/server", "mysql", folder, group.base])
        group.while_running("mariadb", lambda: socket.create_connection((group.host, group.base)).recv(1), "MariaDB greets")
        yield f"mysql://app:p%40ss%2Fword@127.0.0.1:{group.base}/app", 0


@contextmanager
def sqlite(bench: Bench) -> Iterator[tuple[str, int]]:
    yield f"sqlite:{bench.session.folder}/articles.db", 0


@contextmanager
def filled(bench: Bench, kind: str) -> Iterator[tuple[str, int]]:
    with sqlite(bench) if kind == "sqlite" else postgres() if kind == "postgres" else mariadb() as (url, pid):
        script = TABLES.format(blob="bytea" if kind == "postgres" else "longblob")
        script += "".join(f"INSERT INTO pictures VALUES ({size}, {BLOBS[kind].format(size)});" for size in bench.sizes(*BLOB_SIZES))
        output(bench.program("db"), "skein", "script", 0, url, script + f"ANALYZE {'TABLE' * (kind == 'mysql')} articles")
        yield url, pid


@contextmanager
def statement(bench: Bench, kind: str, side: str, case: str, count: int, sql: str, *second: str) -> Iterator[Turn]:
    """PostgreSQL's own time counts for joins and blobs, because the client chooses its plans and formats."""
    url, server = bench.shared(kind, partial(filled, bench, kind))
    if (kind, side) == ("mysql", "peer"):
        sql = sql.replace("$1", "?").replace("$2", "?").replace("$3", "?")
    with bench.worker("db", side, f"{kind}-{case}", count, url, sql, *second) as (pid, work):
        if kind == "postgres" and ("JOIN" in sql or "pictures" in sql):
            yield cpu_of([pid], work, partial(database_seconds, server))
        else:
            yield cpu_of([pid], work)


def sql(bench: Bench) -> Iterator[Row]:
    def row(kind: str, feature: str, size: int, case: str, count: int, *words: str) -> Row:
        name, peer = DATABASES[kind]
        ours, theirs = (statement(bench, kind, side, case, count, *words) for side in ("skein", "peer"))
        return Row(f"{name}, {feature}", size, peer, ours, theirs)

    insert = "INSERT INTO sales VALUES ($1, $2, $3)"
    for kind in DATABASES:
        yield row(kind, "reading one row", 1, "read", 1, "SELECT * FROM articles WHERE id = $1")
        for count in bench.sizes(10_000, 100_000):
            yield row(kind, "scanning each of {count} rows", count, "read", count,
                      f"SELECT * FROM articles WHERE id >= $1 ORDER BY id LIMIT {count}")
        for size in bench.sizes(*BLOB_SIZES):
            yield row(kind, "reading a blob of {bytes}", size, "read", 1, f"SELECT image FROM pictures WHERE id = {size} AND $1 >= 0")
        for count in bench.sizes(100, 1000):
            yield row(kind, "each row of a batch of {count}", count, "batch", count, insert)
    for count in bench.sizes(1000, 10_000):
        yield row("sqlite", "inserting each of {count} rows in a transaction", count, "insert", count, insert)
    yield row("postgres", "a join with integers", 1, "read", 1, JOIN + "c.id > $2", "1")
    yield row("postgres", "a join with a timestamp", 1, "read", 1, JOIN + "now() > $2", "2024-05-06 07:08:09+00")


def redis(bench: Bench) -> Iterator[Row]:
    def port(*command: object) -> int:
        server: Server = bench.shared("Valkey", partial(servers.valkey, bench.session, "--appendonly", "no"))
        server.call("DEL", "key")
        server.call(*command)
        return int(server.group.base + server.node())

    def rows(feature: str, size: int, case: str, depth: int, fill: tuple[object, ...], *command: object) -> Row:
        ours, theirs = (bench.alone("clients", side, case, depth, partial(port, *fill), *command) for side in ("skein", "peer"))
        return Row(f"Redis client, {feature}", size, "hiredis", ours, theirs)

    small = "SET", "key", "v" * 32
    for size in bench.sizes(32, MB, 10 * MB):
        yield rows("GET of {bytes}", size, "redis", 1, ("SETRANGE", "key", size - 1, "v"), "GET", "key")
    for size in bench.sizes(100 * KB, MB):
        yield rows("SET of {bytes}", size, "redis", 1, small, "SET", "key", f"@{size}")
    for depth in bench.sizes(100, 10_000):
        yield rows("each GET of a pipeline of {count}", depth, "redis", depth, small, "GET", "key")
    yield rows("a GET from each of {count} fibers", 50, "redis-fibers", 50, small, "GET", "key")
    for count in bench.sizes(10_000, 100_000):
        yield rows("LRANGE of {bytes}", 10 * count, "redis", 1, ("RPUSH", "key", *[b"0123456789"] * count), "LRANGE", "key", 0, -1)
