/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Bulk data from one process to another over loopback: a Skein TLS stream beside GnuTLS on bare
 * blocking sockets. Both use TLS 1.3 with AES-128-GCM where the processor has it, the same writes
 * and reads, and one pinned processor for each end. Runs are interleaved.
 *
 *     bench_tls [MIB_PER_RUN]
 */
#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sched.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include "bench/series.h"
#include "net/tls/context.h"
#include "skein/core.h"

#define CHUNK_BYTES_MAX ((size_t)1 << 20)

struct end {
    bool sends;
    size_t chunk_bytes, total_bytes;
    int socket;
    char cipher[32];
    double elapsed_ns; /* of the sender, until the receiver has confirmed the last byte */
};

static char chunk[CHUNK_BYTES_MAX];

static void
must(bool ok, const char *what)
{
    if (ok)
        return;
    fprintf(stderr, "bench_tls: cannot %s\n", what);
    exit(1);
}

static int
ours_main(void *arg)
{
    struct end *end = arg;
    struct skein_tls_options options = {.self_signed_name = "bench", .insecure_skip_verify = true};
    struct skein_stream *stream = skein_stream_from_socket(end->socket);
    struct skein_tls_info info;
    struct skein_tls *tls;
    must(skein_tls_open_why(&tls, &options, NULL) == 0, "open a context");
    int rc = end->sends ? skein_tls_connect(tls, &stream, NULL, NULL, SKEIN_NEVER)
                        : skein_tls_accept(tls, &stream, NULL, SKEIN_NEVER);
    must(rc == 0 && skein_tls_info(stream, &info) == 0, "shake hands");
    snprintf(end->cipher, sizeof(end->cipher), "%s", info.cipher);
    double begun_ns = clock_ns();
    for (size_t done = 0; done < end->total_bytes && rc == 0; done += end->chunk_bytes)
        rc = end->sends ? skein_stream_write(stream, chunk, end->chunk_bytes, SKEIN_NEVER)
                        : skein_stream_read_all(stream, chunk, end->chunk_bytes, SKEIN_NEVER);
    must(rc == 0, "transfer");
    rc = end->sends ? skein_stream_read_all(stream, chunk, 1, SKEIN_NEVER)
                    : skein_stream_write(stream, chunk, 1, SKEIN_NEVER);
    must(rc == 0, "confirm");
    end->elapsed_ns = clock_ns() - begun_ns;
    skein_stream_close(stream);
    skein_tls_close(tls);
    return 0;
}

static void
ours(struct end *end)
{
    struct skein_runtime_options options = SKEIN_RUNTIME_OPTIONS_INIT;
    char why[SKEIN_WHY_BYTES_MAX];
    int result;
    options.shard_count = 1;
    options.stall_ns = SKEIN_NEVER;
    must(skein_runtime_run(&options, ours_main, end, &result, why) == 0, why);
}

static void
bare_transfer(gnutls_session_t session, bool sends, size_t count)
{
    for (size_t done = 0; done < count;) {
        ssize_t n = sends ? gnutls_record_send(session, chunk + done, count - done)
                          : gnutls_record_recv(session, chunk + done, count - done);
        must(n > 0 || n == GNUTLS_E_AGAIN, "transfer");
        done += n > 0 ? (size_t)n : 0;
    }
}

static void
bare(struct end *end)
{
    gnutls_certificate_credentials_t credentials;
    gnutls_session_t session;
    gnutls_datum_t certificate, key;
    char priority[96];
    snprintf(priority, sizeof(priority), "NORMAL:-VERS-ALL:+VERS-TLS1.3:-CIPHER-ALL:+%s",
             end->cipher);
    must(tls_self_sign("bench", &certificate, &key) == 0 &&
             gnutls_certificate_allocate_credentials(&credentials) == 0 &&
             gnutls_certificate_set_x509_key_mem(credentials, &certificate, &key,
                                                 GNUTLS_X509_FMT_PEM) >= 0 &&
             gnutls_init(&session, end->sends ? GNUTLS_CLIENT : GNUTLS_SERVER) == 0 &&
             gnutls_priority_set_direct(session, priority, NULL) == 0 &&
             gnutls_credentials_set(session, GNUTLS_CRD_CERTIFICATE, credentials) == 0,
         "set up GnuTLS");
    gnutls_transport_set_int(session, end->socket);
    must(gnutls_handshake(session) == 0, "shake hands");
    double begun_ns = clock_ns();
    for (size_t done = 0; done < end->total_bytes; done += end->chunk_bytes)
        bare_transfer(session, end->sends, end->chunk_bytes);
    bare_transfer(session, !end->sends, 1);
    end->elapsed_ns = clock_ns() - begun_ns;
}

static void
connect_pair(int out_sockets[2], bool blocking)
{
    struct sockaddr_in addr = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t bytes = sizeof(addr);
    int listener = socket(AF_INET, SOCK_STREAM, 0);
    out_sockets[0] = socket(AF_INET, SOCK_STREAM, 0);
    must(listener >= 0 && out_sockets[0] >= 0 &&
             bind(listener, (struct sockaddr *)&addr, bytes) == 0 && listen(listener, 1) == 0 &&
             getsockname(listener, (struct sockaddr *)&addr, &bytes) == 0 &&
             connect(out_sockets[0], (struct sockaddr *)&addr, bytes) == 0,
         "connect");
    out_sockets[1] = accept(listener, NULL, NULL);
    close(listener);
    for (int i = 0; i < 2; i++)
        must(setsockopt(out_sockets[i], IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int)) == 0 &&
                 fcntl(out_sockets[i], F_SETFL, blocking ? 0 : O_NONBLOCK) == 0,
             "set up a socket");
}

/* Pins the process to the @index-th of the processors that it may use, or to the last. */
static void
pin(int index)
{
    cpu_set_t allowed, chosen;
    must(sched_getaffinity(0, sizeof(allowed), &allowed) == 0, "read the processors");
    for (int cpu = 0; cpu < CPU_SETSIZE && index >= 0; cpu++) {
        if (CPU_ISSET(cpu, &allowed)) {
            CPU_ZERO(&chosen);
            CPU_SET(cpu, &chosen);
            index--;
        }
    }
    must(sched_setaffinity(0, sizeof(chosen), &chosen) == 0, "pin");
}

struct result {
    struct series rate, cpu;
};

/* @ends: memory that is shared with the children. */
static void
measure(void (*run)(struct end *end), struct end ends[2], struct result *result)
{
    int sockets[2];
    double cpu_ns = 0;
    connect_pair(sockets, run == bare);
    for (int i = 0; i < 2; i++) {
        ends[i].sends = i == 0;
        ends[i].socket = sockets[i];
        if (fork() == 0) {
            close(sockets[1 - i]);
            pin(i);
            run(&ends[i]);
            _exit(0);
        }
    }
    close(sockets[0]);
    close(sockets[1]);
    for (int i = 0; i < 2; i++) {
        struct rusage used;
        int status;
        must(wait4(-1, &status, 0, &used) > 0 && status == 0, "finish a run");
        cpu_ns += (double)(used.ru_utime.tv_sec + used.ru_stime.tv_sec) * 1e9 +
                  (double)(used.ru_utime.tv_usec + used.ru_stime.tv_usec) * 1e3;
    }
    series_add(&result->rate, (double)ends[0].total_bytes / ends[0].elapsed_ns);
    series_add(&result->cpu, cpu_ns / (double)ends[0].total_bytes);
}

static void
print(const char *name, struct result *result)
{
    double rate = series_median(&result->rate);
    printf("  %s %.2f GB/s (%.2f-%.2f), %.2f ns CPU/byte", name, rate, result->rate.values[0],
           result->rate.values[result->rate.count - 1], series_median(&result->cpu));
}

int
main(int argc, char **argv)
{
    static const size_t sizes[] = {16 << 10, 64 << 10, CHUNK_BYTES_MAX};
    size_t total_bytes = (argc > 1 ? strtoul(argv[1], NULL, 10) : 512) << 20;
    struct end *ends =
        mmap(NULL, 2 * sizeof(*ends), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    must(argc <= 2 && total_bytes > 0, "understand that; usage: bench_tls [MIB_PER_RUN]");
    must(ends != MAP_FAILED, "map memory");
    setvbuf(stdout, NULL, _IONBF, 0);
    puts("bulk over TLS, to GnuTLS on bare blocking sockets (floor 0.8, goal 1.0)");
    for (size_t i = 0; i < sizeof(sizes) / sizeof(sizes[0]); i++) {
        struct result skein = {0}, gnutls = {0};
        ends[0] = ends[1] = (struct end){.chunk_bytes = sizes[i], .total_bytes = total_bytes};
        for (int repeat = 0; repeat < SERIES_REPEATS; repeat++) {
            measure(ours, ends, &skein);
            measure(bare, ends, &gnutls);
        }
        printf("%5zu KiB writes, %s:", sizes[i] >> 10, ends[0].cipher);
        print("Skein", &skein);
        print("bare", &gnutls);
        printf("  ratio %.2f\n", series_median(&skein.rate) / series_median(&gnutls.rate));
    }
    return 0;
}
