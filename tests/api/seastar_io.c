/* SPDX-License-Identifier: Apache-2.0 */
/* What Seastar's users rely on in files, streams and RPC. */
#include "skein/rpc.h"
#include "tests/api/cases.h"

#define BLOCK_BYTES 4096

/* ---- files ---- */

static int
create(const char *path, uint32_t flags)
{
    int handle = skein_file_open(path, SKEIN_FILE_RDWR | SKEIN_FILE_CREATE | flags, 0600);
    MUST(handle);
    return handle;
}

static void
file_is_direct(void)
{
    struct skein_file_alignment alignment;
    char *block = skein_alloc_aligned(BLOCK_BYTES, BLOCK_BYTES);
    int handle = create("/direct", SKEIN_FILE_DIRECT);
    EXPECT(skein_file_alignment(handle, &alignment) == 0 &&
           BLOCK_BYTES % alignment.offset_bytes == 0);
    memset(block, 'a', BLOCK_BYTES);
    EXPECT(skein_file_pwrite(handle, block, BLOCK_BYTES, BLOCK_BYTES, 0) == 0);
    EXPECT(skein_file_sync(handle, SKEIN_FILE_DATA_ONLY) == 0);
    EXPECT(skein_file_pread(handle, block, BLOCK_BYTES, 0) == BLOCK_BYTES && block[0] == 0);
    EXPECT(skein_file_pread(handle, block, BLOCK_BYTES, BLOCK_BYTES) == BLOCK_BYTES &&
           block[0] == 'a');
    EXPECT(skein_file_pread(handle, block, BLOCK_BYTES, 2 * (uint64_t)BLOCK_BYTES) == 0);
    skein_close(handle);
    skein_free(block);
}

static void
file_changes_size(void)
{
    char text[8] = "";
    uint64_t bytes;
    int handle = create("/sized", 0);
    MUST(skein_file_pwrite(handle, "abcdef", 6, 0, 0));
    EXPECT(skein_file_truncate(handle, 4) == 0 && skein_file_reserve(handle, 0, BLOCK_BYTES) == 0);
    EXPECT(skein_file_punch(handle, 1, 2) == 0 && skein_file_size(handle, &bytes) == 0 &&
           bytes == 4);
    EXPECT(skein_file_pread(handle, text, 8, 0) == 4 && memcmp(text, "a\0\0d", 4) == 0);
    skein_close(handle);
}

static void
files_have_names(void)
{
    struct skein_stat stat;
    struct skein_names names;
    MUST(skein_file_make_path("/a/b", 0700));
    MUST(skein_file_store("/a/b/old", "abc", 3, 0600));
    EXPECT(skein_file_open("/a/b/old", SKEIN_FILE_RDWR | SKEIN_FILE_CREATE | SKEIN_FILE_EXCLUSIVE,
                           0600) == -EEXIST);
    EXPECT(skein_file_rename("/a/b/old", "/a/b/new") == 0 &&
           skein_file_sync_directory("/a/b") == 0);
    EXPECT(skein_file_stat("/a/b/new", &stat) == 0 && stat.size_bytes == 3 && !stat.is_directory);
    MUST(skein_file_list("/a/b", &names));
    EXPECT(names.count == 1 && IS(names.names[0], "new"));
    skein_names_deinit(&names);
    EXPECT(skein_file_remove_tree("/a") == 0 && skein_file_stat("/a", &stat) == -ENOENT);
}

static void
file_streams(void)
{
    char text[8] = "";
    uint64_t bytes;
    struct skein_file_stream_options options = {.block_bytes = BLOCK_BYTES,
                                                .flags = SKEIN_FILE_DIRECT};
    int handle = create("/stream", SKEIN_FILE_DIRECT);
    struct skein_file_writer *writer = skein_file_writer_open(handle, &options);
    for (int i = 0; i < 5000; i++)
        MUST(skein_file_writer_write(writer, "01234", 5, NULL, SKEIN_NEVER));
    EXPECT(skein_file_writer_close(writer) == 0 && skein_file_size(handle, &bytes) == 0 &&
           bytes == 25000);
    options.offset = 24997;
    struct skein_file_reader *reader = skein_file_reader_open(handle, &options);
    EXPECT(skein_file_reader_read(reader, text, 7, SKEIN_NEVER) == 3 && IS(text, "234"));
    EXPECT(skein_file_reader_read(reader, text, 7, SKEIN_NEVER) == 0);
    skein_file_reader_close(reader);
    skein_close(handle);
}

/* ---- streams ---- */

/* A stream that yields @text and ends. */
static struct skein_stream *
stream_of(const char *text)
{
    struct skein_stream *ends[2];
    MUST(skein_stream_pipe(ends, 0));
    MUST(skein_stream_write(ends[0], text, strlen(text), SKEIN_NEVER));
    skein_stream_close(ends[0]);
    return ends[1];
}

static void
input_is_buffered(void)
{
    char buffer[4], text[8] = "";
    const void *data;
    size_t taken = 0;
    struct skein_stream_reader reader;
    skein_stream_reader_init(&reader, stream_of("abcdefghijklmn"), buffer, sizeof(buffer));
    EXPECT(!skein_stream_reader_has(&reader));
    EXPECT(skein_stream_reader_peek(&reader, 2, &data, SKEIN_NEVER) >= 2 &&
           memcmp(data, "ab", 2) == 0);
    skein_stream_reader_skip(&reader, 1);
    EXPECT(skein_stream_reader_has(&reader) &&
           skein_stream_reader_discard(&reader, 6, SKEIN_NEVER) == 0);
    EXPECT(skein_stream_reader_read_all(&reader, text, 5, NULL, SKEIN_NEVER) == 0 &&
           IS(text, "hijkl"));
    EXPECT(skein_stream_reader_read_all(&reader, text, 5, &taken, SKEIN_NEVER) == -ENODATA &&
           taken == 2);
    EXPECT(skein_stream_reader_discard(&reader, 1, SKEIN_NEVER) == -ENODATA);
    EXPECT(skein_stream_reader_read(&reader, text, 1, SKEIN_NEVER) == 0);
    skein_stream_close(reader.stream);
}

static void
output_is_buffered(void)
{
    char buffer[16], text[8] = "";
    struct skein_stream *ends[2];
    struct skein_stream_writer writer;
    MUST(skein_stream_pipe(ends, 0));
    skein_stream_writer_init(&writer, ends[0], buffer, sizeof(buffer));
    MUST(skein_stream_writer_write(&writer, "abc", 3, SKEIN_NEVER));
    EXPECT(skein_stream_read(ends[1], text, 7, skein_deadline_in(MS_NS)) == -SKEIN_ETIMEDOUT);
    EXPECT(skein_stream_writer_flush(&writer, SKEIN_NEVER) == 0 &&
           skein_stream_shutdown(ends[0], SKEIN_NEVER) == 0);
    EXPECT(skein_stream_read(ends[1], text, 7, SKEIN_NEVER) == 3);
    EXPECT(skein_stream_read(ends[1], text, 7, SKEIN_NEVER) == 0);
    EXPECT(skein_stream_write(ends[1], "z", 1, SKEIN_NEVER) == 0 &&
           skein_stream_read(ends[0], text, 7, SKEIN_NEVER) == 1);
    skein_stream_close(ends[0]);
    skein_stream_close(ends[1]);
}

static void
streams_copy(void)
{
    char text[8] = "";
    struct skein_stream *ends[2], *small = stream_of("abc"),
                                  *large = stream_of("more than eight bytes");
    MUST(skein_stream_pipe(ends, 8));
    EXPECT(skein_stream_copy(ends[0], small, SKEIN_NEVER) == 3);
    EXPECT(skein_stream_read(ends[1], text, 7, SKEIN_NEVER) == 3 && IS(text, "abc"));
    EXPECT(skein_stream_copy(ends[0], large, skein_deadline_in(MS_NS)) == -SKEIN_ETIMEDOUT);
    skein_stream_close(small);
    skein_stream_close(large);
    skein_stream_close(ends[0]);
    skein_stream_close(ends[1]);
}

/* ---- RPC ---- */

static const struct skein_rpc_method unary = {"/t.T/Unary", &skein_rpc_bytes_codec};
static const struct skein_rpc_method unknown = {"/t.T/Unknown", &skein_rpc_bytes_codec};
static const struct skein_rpc_method duplex = {"/t.T/Duplex", &skein_rpc_bytes_codec,
                                               .client_streams = true, .server_streams = true};

static struct {
    struct skein_rpc_server *server;
    struct skein_http_server *http;
    struct skein_rpc_channel *channel;
    unsigned interrupted_count;
} rpc;

/* Echoes, but fails a request that begins with 'f', and sleeps on one with 's'. */
static int
on_unary(struct skein_rpc_call *call, void *request, void *arg)
{
    char first = *(const char *)((struct skein_rpc_bytes *)request)->data;
    EXPECT(skein_rpc_deadline_ns(call) != SKEIN_NEVER);
    if (first == 'f')
        return skein_rpc_fail(call, SKEIN_RPC_NOT_FOUND, "no such thing");
    if (first == 's')
        rpc.interrupted_count += skein_sleep(SKEIN_NEVER) < 0;
    return skein_rpc_send(call, request);
}

static int
on_duplex(struct skein_rpc_call *call, void *request, void *arg)
{
    int rc;
    while ((rc = skein_rpc_recv(call, &request)) == 1)
        MUST(skein_rpc_send(call, request));
    rpc.interrupted_count += rc < 0;
    return rc;
}

static void
start_server(void)
{
    const struct skein_http_server_options options = {
        .listen = "10.0.0.1:7000", .handler = skein_rpc_dispatch, .arg = rpc.server, .http2 = true};
    MUST(skein_http_server_start(&rpc.http, &options, NULL));
}

static void
begin_rpc(void)
{
    rpc.interrupted_count = 0;
    rpc.server = skein_rpc_server_open(
        &(struct skein_rpc_server_options){.message_bytes_max = 64, .compress = true});
    MUST(skein_rpc_server_add(rpc.server, &unary, on_unary, NULL));
    MUST(skein_rpc_server_add(rpc.server, &duplex, on_duplex, NULL));
    start_server();
    MUST(skein_rpc_channel_open_why(&rpc.channel, "10.0.0.1:7000",
                                    &(struct skein_rpc_channel_options){.compress = true}, NULL));
}

static void
end_rpc(void)
{
    skein_rpc_channel_close(rpc.channel);
    skein_http_server_stop(rpc.http, SKEIN_NEVER);
    skein_rpc_server_close(rpc.server);
}

static int
ask(const struct skein_rpc_method *method, const char *text)
{
    void *response;
    struct skein_rpc_call *call =
        skein_rpc_open(rpc.channel, method, skein_deadline_in(2000 * MS_NS));
    int rc = skein_rpc_request(call, &(struct skein_rpc_bytes){text, strlen(text)}, &response);
    EXPECT(rc == skein_rpc_code_error(skein_rpc_status(call)) && !response == (rc < 0));
    EXPECT(rc < 0 || memcmp(((struct skein_rpc_bytes *)response)->data, text, strlen(text)) == 0);
    EXPECT(text[0] != 'f' || IS(skein_rpc_status_message(call), "no such thing"));
    skein_rpc_close(call);
    return rc;
}

static void
rpc_answers(void)
{
    char large[100] = "";
    memset(large, 'x', sizeof(large) - 1);
    begin_rpc();
    EXPECT(ask(&unary, "fail") == -SKEIN_ENOTFOUND);
    EXPECT(ask(&unknown, "hello") == -EOPNOTSUPP);
    EXPECT(ask(&unary, large) == -SKEIN_EBUSY);
    EXPECT(ask(&unary, "hello") == 0);
    end_rpc();
}

static void
ask_slowly(void *arg)
{
    EXPECT(ask(&unary, "sleep") == -SKEIN_ETIMEDOUT);
}

static void
rpc_times_out(void)
{
    struct skein_scope scope;
    begin_rpc();
    skein_scope_init(&scope);
    MUST(skein_spawn(&scope, "slow", ask_slowly, NULL, SKEIN_STACK_SMALL));
    pause_ms(100);
    EXPECT(ask(&unary, "hello") == 0 && rpc.interrupted_count == 0);
    skein_scope_join(&scope);
    end_rpc();
    EXPECT(rpc.interrupted_count == 1);
}

static void
rpc_streams(void)
{
    void *message;
    begin_rpc();
    for (int cancel = 0; cancel < 2; cancel++) {
        struct skein_rpc_call *call = skein_rpc_open(rpc.channel, &duplex, SKEIN_NEVER);
        for (size_t count = 1; count <= 3; count++)
            MUST(skein_rpc_send(call, &(struct skein_rpc_bytes){"abc", count}));
        for (size_t count = 1; count <= 3; count++)
            EXPECT(skein_rpc_recv(call, &message) == 1 &&
                   ((struct skein_rpc_bytes *)message)->count == count);
        EXPECT(skein_rpc_status(call) == -SKEIN_EAGAIN);
        if (cancel)
            skein_rpc_cancel(call);
        EXPECT(skein_rpc_wait(call) == (cancel ? -SKEIN_ECANCELED : 0));
        skein_rpc_close(call);
    }
    end_rpc();
    EXPECT(rpc.interrupted_count == 1);
}

static void
rpc_reconnects(void)
{
    begin_rpc();
    EXPECT(ask(&unary, "hello") == 0);
    skein_http_server_stop(rpc.http, SKEIN_NEVER);
    EXPECT(ask(&unary, "hello") == -ENOTCONN);
    start_server();
    pause_ms(60000);
    EXPECT(ask(&unary, "hello") == 0);
    end_rpc();
}

const struct api_case seastar_io_cases[] = {
    {"file: aligned direct reads and writes at offsets, and flush", file_is_direct},
    {"file: truncate, allocate and discard; short reads at the end", file_changes_size},
    {"file: exclusive creation, rename, stat, list and recursive removal", files_have_names},
    {"file: streams read ahead and write behind, at any length and offset", file_streams},
    {"stream: exact reads, peeking, skipping and the end of input", input_is_buffered},
    {"stream: output waits for a flush, and each direction ends alone", output_is_buffered},
    {"stream: copying, with backpressure", streams_copy},
    {"rpc: replies, remote errors, unknown verbs and size limits", rpc_answers},
    {"rpc: a timeout reaches the handler, and holds up no other call", rpc_times_out},
    {"rpc: streams in both directions keep their order, and can be cancelled", rpc_streams},
    {"rpc: a lost server fails calls, and the channel reconnects", rpc_reconnects},
    {NULL}};
