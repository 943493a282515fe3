/* SPDX-License-Identifier: Apache-2.0 */
/* Baseline of 0.1.0, never to be edited: files, sockets, names, metrics, logs.
 * Runs in an empty directory; argv[1]: the first of two free loopback ports. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <skein/core.h>
#define CHECK(x) ((x) ? (void)0 : (fprintf(stderr, "line %d: %s\n", __LINE__, #x), exit(1)))
#define SOON skein_deadline_in(3000000000ull)
static char text[1 << 18];
static size_t used;
static int
put(void *owner, const char *piece, size_t n)
{
    CHECK(used + n < sizeof text);
    return memcpy(text + used, piece, n), text[used += n] = 0, 0;
}
static void
put_line(void *owner, const char *line, uint64_t n)
{
    put(owner, line, n);
}

static void
files(void)
{
    char b[16];
    void *data;
    size_t n;
    uint64_t size;
    struct skein_stat st;
    struct skein_names names;
    CHECK(skein_file_make_path("d/e", 0755) == 0 && skein_file_mkdir("d", 0755) == -EEXIST);
    CHECK(skein_file_open("d/none", SKEIN_FILE_RDONLY, 0) == -ENOENT);
    int f =
        skein_file_open("d/a", SKEIN_FILE_RDWR | SKEIN_FILE_CREATE | SKEIN_FILE_EXCLUSIVE, 0644);
    CHECK(f >= 0 && skein_file_lock(f) == 0);
    struct skein_file_stream_options o = {.offset = 0, .block_bytes = 4096, .block_count = 2};
    struct skein_file_writer *w = skein_file_writer_open(f, &o);
    for (int i = 0; i < 2000; i++)
        CHECK(skein_file_writer_write(w, "0123456789", 10, NULL, SOON) == 0);
    CHECK(skein_file_writer_close(w) == 0 && skein_file_size(f, &size) == 0 && size == 20000);
    CHECK(skein_file_pwrite(f, "AB", 2, 1, SKEIN_FILE_DSYNC) == 0 &&
          skein_file_truncate(f, 4) == 0);
    CHECK(skein_file_pread(f, b, 16, 0) == 4 && !memcmp(b, "0AB3", 4));
    struct skein_file_reader *r = skein_file_reader_open(f, NULL);
    CHECK(skein_file_reader_read(r, b, 16, SOON) == 4 &&
          skein_file_reader_read(r, b, 16, SOON) == 0);
    skein_file_reader_close(r);
    CHECK(skein_file_sync(f, SKEIN_FILE_DATA_ONLY) == 0 && skein_close(f) == 0);
    CHECK(skein_file_rename_durable("d/a", "d/b") == 0 &&
          skein_file_store("d/c", "whole", 5, 0644) == 0);
    CHECK(skein_file_load("d/c", 2, &data, &n) == -SKEIN_ETOOBIG);
    CHECK(skein_file_load("d/c", 99, &data, &n) == 0 && n == 5 && !strcmp(data, "whole"));
    skein_free(data);
    CHECK(skein_file_stat("d/b", &st) == 0 && st.size_bytes == 4 && !st.is_directory);
    CHECK(skein_file_list("d", &names) == 0 && names.count == 3 && !strcmp(names.names[2], "e"));
    skein_names_deinit(&names);
    CHECK(skein_file_unlink("d/b", 0) == 0 && skein_file_remove_tree("d") == 0);
}

static void
lengths(void *arg, int handle, const struct skein_addr *peer)
{
    char in[64], out[64];
    const char *line;
    ssize_t n;
    struct skein_socket_reader r;
    struct skein_socket_writer w;
    skein_socket_reader_init(&r, handle, in, sizeof in);
    skein_socket_writer_init(&w, handle, out, sizeof out);
    while ((n = skein_socket_reader_until(&r, '\n', &line, SOON)) > 0)
        CHECK(skein_socket_writer_printf(&w, SOON, "%zd", n) == 0 &&
              skein_socket_writer_flush(&w, SOON) == 0);
}

static void
net(int port)
{
    char name[64], why[128], b[SKEIN_ENDPOINT_TEXT_BYTES];
    int64_t value;
    struct skein_endpoint peer;
    struct skein_socket_option keep = {SKEIN_SOCKET_KEEPALIVE, 1};
    struct skein_listener *l;
    struct skein_dns *dns;
    struct skein_listener_options o = {.options = &keep,
                                       .option_count = 1,
                                       .backlog = 8,
                                       .live_count_max = 4,
                                       .serve = lengths,
                                       .stack = SKEIN_STACK_SMALL,
                                       .name = "lengths"};
    snprintf(name, sizeof name, "127.0.0.1:%d", port);
    CHECK(skein_net_parse("no port", &o.endpoint, why) == -SKEIN_EINVALID);
    CHECK(skein_net_parse(name, &o.endpoint, why) == 0 &&
          !strcmp(skein_net_format(&o.endpoint, b), name));
    CHECK(skein_listener_start(&l, &o) == 0 && skein_listener_port(l) == port);
    struct skein_dns_entry entry = {"service.test", o.endpoint.addr};
    struct skein_dns_options d = SKEIN_DNS_OPTIONS_INIT; /* a table only: no server is asked */
    d.resolv_conf_path = d.hosts_path = NULL;
    d.entries = &entry;
    d.entry_count = 1;
    d.servers = &o.endpoint.addr;
    d.server_count = 1;
    CHECK(skein_dns_open(&dns, &d) == 0);
    int both[] = {skein_net_connect(&o.endpoint, NULL, SOON),
                  skein_dial(dns, "service.test", port, SOON)};
    for (int i = 0, h; i < 2; i++) {
        CHECK((h = both[i]) >= 0 && skein_net_peer(h, &peer) == 0 && peer.addr.port == port);
        CHECK(skein_net_set(h, SKEIN_SOCKET_NODELAY, 0) == 0);
        CHECK(skein_net_get(h, SKEIN_SOCKET_NODELAY, &value) == 0 && value == 0);
        CHECK(skein_socket_recv(h, b, 1, skein_deadline_in(1000000)) == -SKEIN_ETIMEDOUT);
        CHECK(skein_socket_send(h, "hello\n", 6, SOON) == 0 &&
              skein_socket_recv(h, b, 9, SOON) == 1 && *b == '6');
        CHECK(skein_socket_shutdown(h) == 0 && skein_socket_recv(h, b, 9, SOON) == 0 &&
              skein_close(h) == 0);
    }
    skein_dns_close(dns);
    skein_listener_stop(l);
    o.endpoint.addr.port++;
    int udp = skein_datagram_open(&o.endpoint, NULL, NULL);
    struct iovec out = {"ping", 4}, in = {b, 2};
    struct skein_datagram sent = {
        .iov = &out, .iov_count = 1, .has_addr = true, .addr = o.endpoint.addr};
    struct skein_datagram got = {.iov = &in, .iov_count = 1};
    CHECK(udp >= 0 && skein_datagram_send(udp, &sent, 1, SOON) == 1);
    CHECK(skein_datagram_recv(udp, &got, 1, SOON) == 1 && got.truncated && *b == 'p' &&
          skein_close(udp) == 0);
}

static void
observe(void)
{
    static struct pump {
        uint64_t strokes;
        uint32_t valves;
        struct skein_histogram *took;
    } pump = {7, 2, NULL};
    static const struct skein_metric rows[] = {
        /* by position, as metrics.h shows it */
        {"pump_strokes_total", "Strokes.", SKEIN_COUNTER, SKEIN_FIELD(struct pump, strokes)},
        {"pump_valves", "Valves.", SKEIN_GAUGE, SKEIN_FIELD(struct pump, valves),
         .merge = SKEIN_MERGE_MAX},
        {"pump_seconds", "Time.", SKEIN_HISTOGRAM, SKEIN_FIELD(struct pump, took), .decimals = 3}};
    CHECK(skein_histogram_open(&pump.took, &(struct skein_histogram_options){
                                               .lowest = 1, .highest = 9999, .digits = 2}) == 0);
    for (int i = 1; i <= 100; i++)
        skein_histogram_record(pump.took, i);
    CHECK(skein_histogram_sum(pump.took) == 5050 && skein_histogram_quantile(pump.took, 0.5) == 50);
    CHECK(skein_metrics_add(skein_shard_metrics(), &pump, rows, 3, &(struct skein_label){"at", "x"},
                            1) == 0);
    struct skein_snapshot *all = skein_snapshot_open();
    CHECK(skein_metrics_gather(all, SOON) == 0 &&
          skein_snapshot_write(all, SKEIN_FORMAT_PROMETHEUS, 0, put, NULL) == 0);
    CHECK(strstr(text, "pump_strokes_total{at=\"x\"} 7\n") &&
          strstr(text, "pump_seconds_count{at=\"x\"} 100\n"));
    CHECK(skein_format_find("json") == SKEIN_FORMAT_JSON);
    skein_snapshot_close(all);
    skein_metrics_remove(skein_shard_metrics(), &pump);
    skein_histogram_close(pump.took);
    static struct skein_log_sink sink;
    char why[256];
    sink = skein_log_stderr(SKEIN_LOG_DEBUG);
    sink.write = put_line;
    used = 0;
    CHECK(skein_log_levels_parse(&sink.levels, "warn,pump=info", why) == 0);
    struct skein_log_sink *before = skein_log_set_sink(&sink);
    skein_log(SKEIN_LOG_INFO, "pump", "went on", "n=%d", 3);
    skein_log(SKEIN_LOG_INFO, "other", "quiet", NULL);
    skein_log_set_sink(before);
    CHECK(strstr(text, " info pump \"went on\" n=3\n") && !strstr(text, "quiet"));
}

static int
run(void *port)
{
    return files(), net(atoi(port)), observe(), 42;
}

int
main(int argc, char **argv)
{
    struct skein_runtime_options o = {.shard_count = 2};
    char why[SKEIN_WHY_BYTES];
    int result = 0;
    CHECK(argc == 2 && skein_runtime_run(&o, run, argv[1], &result, why) == 0 && result == 42);
    return 0;
}
