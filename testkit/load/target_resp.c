/* SPDX-License-Identifier: Apache-2.0 */
/* The RESP target. A command is encoded once and only its keys are rewritten, and replies are
 * scanned but not built, so that a request costs little more than its two socket calls. */
#include <errno.h>
#include <string.h>
#include <strings.h>

#include "base/text/decimal.h"
#include "base/prng.h"
#include "base/wire.h"
#include "http/url.h"
#include "resp/resp_reply.h"
#include "net/dial.h"
#include "skein/tls.h"
#include "testkit/load/load.h"

#define RANDOM_BODY "{random-body}"
#define THEN "{then}"
#define KEY_DIGIT_COUNT 12
#define OK_BYTES 5u
#define KEY_COUNT_MAX UINT64_C(1000000000000)
#define BATCH_BYTES_MAX ((size_t)64 << 20)
#define REPLY_BYTES_MAX ((size_t)513 << 20)

struct resp_target {
    struct skein_load_target base;
    char name[WHY_BYTES];
    struct http_url address;
    struct skein_dns *dns;
    struct skein_tls *tls; /* NULL for redis:// */
    uint32_t reply_count;  /* of a batch */
    struct wire_writer login, batch;
    size_t *key_offsets, key_offset_count, key_offset_capacity; /* into the batch */
    size_t *random_offsets, random_offset_count, random_offset_capacity, random_bytes;
    uint64_t key_count;
    unsigned digit_count; /* at the end of a key; those before are always 0 */
    struct prng prng;
};

struct connection {
    struct resp_target *target;
    struct skein_stream *stream;
    struct wire_writer input;
    char batch[];
};

static void
put_header(struct wire_writer *out, char type, size_t number)
{
    char text[32];
    wire_put_raw(out, text, (size_t)snprintf(text, sizeof(text), "%c%zu\r\n", type, number));
}

static size_t
count_of(const char *word, const char *placeholder)
{
    size_t count = 0;
    for (; (word = strstr(word, placeholder)); word++)
        count++;
    return count;
}

static void
put_word(struct resp_target *target, const struct skein_load_request *request, const char *word)
{
    struct wire_writer *out = &target->batch;
    put_header(out, '$',
               strlen(word) + count_of(word, "{key}") * (KEY_DIGIT_COUNT - strlen("{key}")) +
                   count_of(word, "{body}") * (request->body_bytes - strlen("{body}")) +
                   count_of(word, RANDOM_BODY) * (request->body_bytes - strlen(RANDOM_BODY)));
    while (*word && out->count <= BATCH_BYTES_MAX) {
        if (strncmp(word, "{key}", strlen("{key}")) == 0) {
            mem_grow(&target->key_offsets, &target->key_offset_capacity, target->key_offset_count,
                     sizeof(size_t));
            target->key_offsets[target->key_offset_count++] = out->count;
            memset(wire_put_space(out, KEY_DIGIT_COUNT), '0', KEY_DIGIT_COUNT);
            word += strlen("{key}");
        } else if (strncmp(word, "{body}", strlen("{body}")) == 0) {
            wire_put_raw(out, request->body, request->body_bytes);
            word += strlen("{body}");
        } else if (strncmp(word, RANDOM_BODY, strlen(RANDOM_BODY)) == 0) {
            mem_grow(&target->random_offsets, &target->random_offset_capacity,
                     target->random_offset_count, sizeof(size_t));
            target->random_offsets[target->random_offset_count++] = out->count;
            target->random_bytes = request->body_bytes;
            wire_put_raw(out, request->body, request->body_bytes);
            word += strlen(RANDOM_BODY);
        } else {
            wire_put_u8(out, (uint8_t)*word++);
        }
    }
    wire_put_raw(out, "\r\n", 2);
}

static int
encode_batch(struct resp_target *target, const struct skein_load_request *request,
             char out_why[WHY_BYTES])
{
    static const char *const ping[] = {"PING"};
    const char *const *words = request->word_count ? request->words : ping;
    size_t word_count = request->word_count ? request->word_count : 1, body_count = 0;
    for (size_t i = 0; i < word_count; i++)
        body_count += count_of(words[i], "{body}") + count_of(words[i], RANDOM_BODY);
    if (request->body_bytes > 0 && body_count == 0)
        return FAIL_WITH(-SKEIN_EINVALID, out_why,
                         "the body is not used; give a command such as SET key:{key} {body}");
    for (uint32_t n = 0; n < target->base.batch_count; n++) {
        for (size_t first = 0, end; first <= word_count; first = end + 1) {
            for (end = first; end < word_count && strcmp(words[end], THEN) != 0;)
                end++;
            if (end == first)
                return FAIL_WITH(-SKEIN_EINVALID, out_why,
                                 THEN " must appear between two commands");
            put_header(&target->batch, '*', end - first);
            for (size_t i = first; i < end; i++)
                put_word(target, request, words[i]);
            target->reply_count++;
        }
        if (target->batch.count > BATCH_BYTES_MAX)
            return FAIL_WITH(-SKEIN_EINVALID, out_why, "a pipeline of commands exceeds 64 MiB");
    }
    size_t at = (size_t)snprintf(target->name, WHY_BYTES, "%s://%.100s",
                                 target->tls ? "rediss" : "redis", target->address.authority);
    for (size_t i = 0; i < word_count && at < WHY_BYTES; i++)
        at += (size_t)snprintf(target->name + at, WHY_BYTES - at, " %s", words[i]);
    return 0;
}

/* Appends a part of a URL as a bulk string. Unlike in a form, a plus sign is itself. */
static void
put_decoded(struct wire_writer *out, struct url_span text)
{
    char *decoded = mem_alloc(text.count + 1);
    size_t count = url_decode(text, decoded);
    put_header(out, '$', count);
    wire_put_raw(out, decoded, count);
    wire_put_raw(out, "\r\n", 2);
    mem_free(decoded);
}

static int
parse_url(struct resp_target *target, const char *text, char out_why[WHY_BYTES])
{
    struct url url = url_split(text, URL_RAW_LOGIN);
    if (url.user.data) {
        bool has_user = url.password.data && url.user.count > 0;
        put_header(&target->login, '*', 2u + has_user);
        wire_put_raw(&target->login, "$4\r\nAUTH\r\n", 10);
        if (has_user)
            put_decoded(&target->login, url.user);
        put_decoded(&target->login, url.password.data ? url.password : url.user);
    }
    struct http_url *address = &target->address;
    if (!http_url_of(&url, 6379, address) ||
        (address->target_bytes > 1 && strcmp(address->target, "/0") != 0))
        return FAIL_WITH(-SKEIN_EINVALID, out_why,
                         "the URL must be redis://[[USER]:PASSWORD@]HOST[:PORT]");
    address->target = NULL;
    return 0;
}

/* Waits for @count replies, and returns how many are errors. */
static int
receive(struct connection *c, uint32_t count, uint64_t deadline_ns, char out_why[WHY_BYTES])
{
    struct wire_writer *input = &c->input;
    struct kv_reply_scan scan = {0};
    size_t begin = 0;
    int error_count = 0;
    for (input->count = 0; count > 0;) {
        const uint8_t *reply = input->data + begin;
        size_t have = input->count - begin;
        if (have >= OK_BYTES && scan.scanned == 0 && memcmp(reply, "+OK\r\n", OK_BYTES) == 0) {
            begin += OK_BYTES;
            count--;
            continue;
        }
        int rc = have ? kv_reply_scan(&scan, reply, have, REPLY_BYTES_MAX) : 0;
        if (rc < 0)
            return rc;
        if (rc == 1) {
            if (reply[0] == '-' && error_count++ == 0)
                snprintf(out_why, WHY_BYTES, "%.*s", (int)scan.position - 3, reply + 1);
            begin += scan.position;
            if (--count > 0)
                scan = (struct kv_reply_scan){0};
            continue;
        }
        if (begin > 0)
            memmove(input->data, reply, have);
        begin = 0;
        input->count = have;
        wire_put_space(input, 2048);
        ssize_t n =
            skein_stream_read(c->stream, input->data + have, input->capacity - have, deadline_ns);
        if (n <= 0)
            return n < 0 ? (int)n : FAIL_WITH(-SKEIN_EEOF, out_why, "the server hung up");
        input->count = have + (size_t)n;
    }
    if (begin < input->count)
        return FAIL_WITH(-SKEIN_EPROTO, out_why,
                         "the server sent more than one reply to a command");
    return error_count;
}

static int
resp_call(void *connection, uint64_t deadline_ns, char out_why[WHY_BYTES])
{
    struct connection *c = connection;
    struct resp_target *target = c->target;
    /* Copies, because the compiler must assume that each stored digit changes the target. */
    struct prng prng = target->prng;
    const size_t *offset = target->key_offsets;
    uint64_t key_count = target->key_count;
    unsigned digit_count = target->digit_count;
    for (size_t left = target->key_offset_count; left > 0; left--)
        decimal_put_padded(c->batch + *offset++ + KEY_DIGIT_COUNT - digit_count,
                           prng_below(&prng, key_count), digit_count);
    for (size_t i = 0; i < target->random_offset_count; i++)
        prng_fill(&prng, c->batch + target->random_offsets[i], target->random_bytes);
    target->prng = prng;
    int rc = skein_stream_write(c->stream, c->batch, target->batch.count, deadline_ns);
    rc = rc < 0 ? rc : receive(c, target->reply_count, deadline_ns, out_why);
    /* A request of several commands can have several errors. */
    return rc > (int)target->base.batch_count ? (int)target->base.batch_count : rc;
}

static void
resp_disconnect(void *connection)
{
    struct connection *c = connection;
    skein_stream_close(c->stream);
    wire_writer_deinit(&c->input);
    mem_free(c);
}

static int
resp_connect(struct skein_load_target *base, void **out_connection, uint64_t deadline_ns,
             char out_why[WHY_BYTES])
{
    struct resp_target *target = (struct resp_target *)base;
    int handle = skein_dial(target->dns, target->address.host, target->address.port, deadline_ns);
    if (handle < 0) {
        snprintf(out_why, WHY_BYTES, "%s", net_dial_error_text(handle));
        return handle;
    }
    struct connection *c = mem_alloc(sizeof(*c) + target->batch.count);
    *c = (struct connection){target, skein_stream_from_socket(handle)};
    memcpy(c->batch, target->batch.data, target->batch.count);
    wire_put_space(&c->input, 2048);
    int rc = 0;
    if (target->tls) {
        const struct skein_tls_peer peer = {.name = target->address.host};
        struct skein_tls_error error;
        if ((rc = skein_tls_connect(target->tls, &c->stream, &peer, &error, deadline_ns)) < 0)
            snprintf(out_why, WHY_BYTES, "%.*s", WHY_BYTES - 1, error.text);
    }
    if (rc == 0 && target->login.count > 0) {
        rc = skein_stream_write(c->stream, target->login.data, target->login.count, deadline_ns);
        rc = rc < 0 ? rc : receive(c, 1, deadline_ns, out_why);
    }
    if (rc != 0) {
        resp_disconnect(c);
        return rc < 0 ? rc : -EACCES;
    }
    *out_connection = c;
    return 0;
}

static void
resp_close(struct skein_load_target *base)
{
    struct resp_target *target = (struct resp_target *)base;
    if (target->dns)
        skein_dns_close(target->dns);
    if (target->tls)
        skein_tls_close(target->tls);
    wire_writer_deinit(&target->login);
    wire_writer_deinit(&target->batch);
    mem_free(target->key_offsets);
    mem_free(target->random_offsets);
    mem_free(target);
}

int
load_open_resp(struct skein_load_target **out_target, const struct skein_load_request *request,
               char out_why[WHY_BYTES])
{
    if (request->key_count > KEY_COUNT_MAX)
        return FAIL_WITH(-SKEIN_EINVALID, out_why, "a key has only %d digits", KEY_DIGIT_COUNT);
    struct resp_target *target = mem_zalloc(sizeof(*target));
    target->base = (struct skein_load_target){
        target->name,    resp_connect, resp_call,
        resp_disconnect, resp_close,   request->pipeline_count ? request->pipeline_count : 1};
    target->key_count = request->key_count ? request->key_count : 100000;
    for (uint64_t highest = target->key_count - 1; highest > 0; highest /= 10)
        target->digit_count++;
    prng_init(&target->prng, skein_random());
    int rc = parse_url(target, request->url, out_why);
    if (rc == 0 && strncasecmp(request->url, "rediss", strlen("rediss")) == 0) {
        struct skein_tls_options options = SKEIN_TLS_OPTIONS_INIT;
        char why[SKEIN_WHY_BYTES_MAX];
        options.ca_file = request->ca_file;
        if ((rc = skein_tls_open_why(&target->tls, &options, why)) < 0)
            snprintf(out_why, WHY_BYTES, "%.*s", WHY_BYTES - 1, why);
    }
    rc = rc < 0 ? rc : encode_batch(target, request, out_why);
    rc = rc < 0 ? rc : load_open_dns(&target->dns, out_why);
    if (rc < 0)
        resp_close(&target->base);
    else
        *out_target = &target->base;
    return rc;
}
