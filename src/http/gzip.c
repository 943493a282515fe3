/* SPDX-License-Identifier: Apache-2.0 */
/* The gzip content coding, streamed in both directions. */
#include "base/mem.h"
#include "compress/flate.h"
#include "core/failure.h"
#include "http/exchange.h"

/* Compression costs a shard's time, and higher levels gain little. */
#define LEVEL 4
#define COMPRESS_BYTES_MIN 256
/* Proxies sometimes compress again. Each layer costs memory, so their number is bounded. */
#define LAYER_COUNT_MAX 4

#ifdef HAVE_ZLIB
const bool http_has_gzip = true;
#else
const bool http_has_gzip = false;
#endif

struct gzip {
    struct http_coding coding;
    struct flate z;
    struct gzip *source; /* the decoder whose output this one decodes, or NULL */
    size_t charged_bytes;
    uint64_t bytes;      /* decoded, or taken for encoding */
    uint64_t owed_bytes; /* the Content-Length that the handler of a stream has declared, or 0 */
    bool inside;
    uint8_t buffer[16384];
};

static struct gzip *
gzip_open(struct skein_http_exchange *x, const struct http_coding *coding, size_t zlib_bytes)
{
    size_t bytes = sizeof(struct gzip) + zlib_bytes;
    if (skein_budget_take(x->budget, bytes) < 0)
        return NULL;
    struct gzip *gzip = mem_alloc(sizeof(*gzip));
    memset(gzip, 0, offsetof(struct gzip, buffer));
    gzip->coding = *coding;
    gzip->charged_bytes = bytes;
    return gzip;
}

static void
gzip_close(struct skein_http_exchange *x, struct http_coding **coding)
{
    struct gzip *gzip = (struct gzip *)*coding;
    flate_deinit(&gzip->z);
    skein_budget_give(x->budget, gzip->charged_bytes);
    mem_free(gzip);
    *coding = NULL;
}

/* ---- decoding ---- */

static ssize_t
layer_read(struct skein_http_exchange *x, struct gzip *gzip, void *data, size_t count,
           uint64_t deadline_ns)
{
    struct flate *z = &gzip->z;
    count = http_min(count, HTTP_PIECE_BYTES);
    z->out = data;
    z->out_bytes = count;
    while (gzip->bytes <= x->in.bytes_max) {
        gzip->inside |= z->in_bytes > 0;
        int rc = gzip->inside ? flate_step(z, FLATE_MORE) : 0;
        if (rc < 0)
            return rc == -SKEIN_ENOMEM ? rc : -SKEIN_EPROTO;
        if (rc == FLATE_END) {
            gzip->inside = false;
            flate_restart(z, false); /* another member may follow */
        }
        size_t made = count - z->out_bytes;
        if (made > 0) {
            /* A bomb yields megabytes without ever waiting for input. */
            if ((gzip->bytes + made) / HTTP_PIECE_BYTES != gzip->bytes / HTTP_PIECE_BYTES)
                skein_yield();
            gzip->bytes += made;
            return gzip->bytes > x->in.bytes_max ? -SKEIN_ETOOBIG : (ssize_t)made;
        }
        if (z->in_bytes > 0)
            continue;
        ssize_t n =
            gzip->source
                ? layer_read(x, gzip->source, gzip->buffer, sizeof(gzip->buffer), deadline_ns)
                : http_read_raw(x, gzip->buffer, sizeof(gzip->buffer), deadline_ns);
        if (n <= 0)
            return n == 0 && gzip->inside ? -SKEIN_EPROTO : n;
        z->in = gzip->buffer;
        z->in_bytes = (size_t)n;
    }
    return -SKEIN_ETOOBIG;
}

static ssize_t
decoder_read(struct skein_http_exchange *x, void *data, size_t count, uint64_t deadline_ns)
{
    return layer_read(x, (struct gzip *)x->in.coding, data, count, deadline_ns);
}

static void
decoder_close(struct skein_http_exchange *x)
{
    while (x->in.coding) {
        struct gzip *source = ((struct gzip *)x->in.coding)->source;
        gzip_close(x, &x->in.coding);
        x->in.coding = source ? &source->coding : NULL;
    }
}

static bool
is_coding(const char *at, size_t bytes, const char *name)
{
    return http_skip_prefix(at, name) == at + bytes;
}

/* Content-Encoding is a list, which may take several lines. Returns how often it names gzip, or
 * -1 if it names a coding that cannot be decoded. */
static int
count_layers(const struct http_fields *headers)
{
    int count = 0;
    for (uint32_t i = 0; i < headers->count; i++) {
        if (!http_same(headers->at[i].name, "content-encoding"))
            continue;
        for (const char *at = headers->at[i].value; *at;) {
            size_t bytes = strcspn(at, ", \t");
            if (is_coding(at, bytes, "gzip") || is_coding(at, bytes, "x-gzip"))
                count++;
            else if (bytes > 0 && !is_coding(at, bytes, "identity"))
                return -1;
            at += bytes + strspn(at + bytes, ", \t");
        }
    }
    return count;
}

int
http_gzip_decode(struct skein_http_exchange *x)
{
    static const struct http_coding decoder = {.read = decoder_read, .close = decoder_close};
    int count = count_layers(&x->in.headers);
    if (!http_has_gzip || count <= 0 || count > LAYER_COUNT_MAX || x->in.coding)
        return 0;
    for (int i = 0; i < count; i++) {
        struct gzip *gzip = gzip_open(x, &decoder, FLATE_DECODER_BYTES);
        if (gzip) {
            gzip->source = (struct gzip *)x->in.coding;
            x->in.coding = &gzip->coding;
        }
        if (!gzip || flate_decoder_init(&gzip->z, FLATE_GZIP) < 0) {
            decoder_close(x);
            return -SKEIN_ENOMEM;
        }
    }
    if (x->in.body.data && !x->in.encoded.data) { /* earlier middleware has read the body */
        x->in.encoded = x->in.body;
        x->in.body = (struct http_buffer){0};
        x->in.replayed_bytes = 0;
        x->in.body_complete = false;
    }
    http_fields_remove(&x->in.headers, "content-encoding");
    http_fields_remove(&x->in.headers, "content-length");
    return 0;
}

/* ---- encoding ---- */

static int
encoder_send(struct skein_http_exchange *x, const void *data, size_t count, bool last,
             uint64_t deadline_ns)
{
    struct gzip *gzip = (struct gzip *)x->out.coding;
    struct flate *z = &gzip->z;
    gzip->bytes += count;
    /* The client never sees the declared length, so it would take a part for the whole body. */
    if (last && gzip->bytes < gzip->owed_bytes)
        return x->out.failure =
                   failure_record(-SKEIN_EINVALID, 0, "a body contradicts its Content-Length");
    z->in = data;
    for (;;) {
        if (z->in_bytes == 0) {
            z->in_bytes = http_min(count, HTTP_PIECE_BYTES);
            count -= z->in_bytes;
        }
        z->out = gzip->buffer;
        z->out_bytes = sizeof(gzip->buffer);
        /* Each write is flushed, because the client may be waiting for it. */
        int rc = flate_step(z, count > 0 ? FLATE_MORE : last ? FLATE_FINISH : FLATE_SYNC);
        size_t made = sizeof(gzip->buffer) - z->out_bytes;
        bool done = last ? rc == FLATE_END : count == 0 && z->out_bytes > 0;
        /* The write may suspend, and other responses can use zlib's memory meanwhile. */
        if (last && done)
            flate_deinit(z);
        rc = made > 0 || done ? http_send_raw(x, gzip->buffer, made, last && done, deadline_ns) : 0;
        if (rc < 0)
            return x->out.failure = rc;
        if (done)
            return 0;
        skein_yield();
    }
}

static void
encoder_close(struct skein_http_exchange *x)
{
    gzip_close(x, &x->out.coding);
}

static bool
is_compressible(const char *type)
{
    static const char *const words[] = {"json", "xml", "javascript", "wasm", "openmetrics"};
    if (!type || http_skip_prefix(type, "application/grpc"))
        return false;
    for (size_t i = 0; i < sizeof(words) / sizeof(words[0]); i++)
        if (strstr(type, words[i]))
            return true;
    return http_skip_prefix(type, "text/") && !http_skip_prefix(type, "text/event-stream");
}

static bool
gains(const struct skein_http_exchange *x, size_t count, bool last)
{
    const struct http_fields *headers = &x->out.headers;
    uint64_t length = last ? count : x->out.length;
    return http_sends_body(x) && x->status != 206 && length >= COMPRESS_BYTES_MIN &&
           is_compressible(http_fields_find(headers, "content-type")) &&
           !http_fields_find(headers, "content-encoding") &&
           !http_list_find(http_fields_find(headers, "cache-control"), "no-transform");
}

/* The compressed bytes are another representation, to which a strong validator does not apply. */
static void
describe_encoded(struct skein_http_exchange *x)
{
    const char *tag = http_fields_find(&x->out.headers, "etag");
    char *weak = tag && tag[0] == '"' ? skein_http_alloc(x, strlen(tag) + 3) : NULL;
    if (weak)
        stpcpy(stpcpy(weak, "W/"), tag);
    if (tag && tag[0] == '"')
        skein_http_set_header(x, "ETag", weak);
    skein_http_set_header(x, "Content-Length", NULL);
    skein_http_set_header(x, "Accept-Ranges", NULL);
    skein_http_set_header(x, "Content-Encoding", "gzip");
}

/* Compression is optional, and a stream keeps its encoder for as long as it lasts. So encoders must
 * leave memory for the requests themselves. */
static bool
can_afford_encoder(const struct skein_budget *budget)
{
    return budget->used_bytes < budget->bytes_max / 2;
}

/* The first write decides. Without memory for zlib, the response goes out as it is. */
static int
undecided_send(struct skein_http_exchange *x, const void *data, size_t count, bool last,
               uint64_t deadline_ns)
{
    static const struct http_coding encoder = {.send = encoder_send, .close = encoder_close};
    bool compresses = gains(x, count, last) && can_afford_encoder(x->budget);
    struct gzip *gzip = compresses ? gzip_open(x, &encoder, FLATE_ENCODER_BYTES) : NULL;
    if (gzip && !last && x->out.length != HTTP_LENGTH_UNKNOWN)
        gzip->owed_bytes = x->out.length;
    x->out.coding = gzip ? &gzip->coding : NULL;
    int window_bits =
        flate_window_bits(last ? count : http_min(x->out.length, SIZE_MAX), FLATE_WINDOW_BITS_MAX);
    if (gzip && flate_encoder_init(&gzip->z, FLATE_GZIP, LEVEL, window_bits) < 0)
        encoder_close(x);
    if (!x->out.coding)
        return http_send_raw(x, data, count, last, deadline_ns);
    describe_encoded(x);
    return x->out.refused ? x->out.failure = -SKEIN_ENOMEM
                          : encoder_send(x, data, count, last, deadline_ns);
}

static void
undecided_close(struct skein_http_exchange *x)
{
    x->out.coding = NULL;
}

int
http_gzip_encode(struct skein_http_exchange *x)
{
    int rc = x->out.varies_by_encoding ? 0 : skein_http_add_header(x, "Vary", "Accept-Encoding");
    x->out.varies_by_encoding = true;
    if (rc < 0 || !http_has_gzip || x->out.coding ||
        http_list_weight(skein_http_header(x, "accept-encoding"), "gzip") == 0)
        return rc;
    if (!(x->out.coding = skein_http_alloc(x, sizeof(*x->out.coding))))
        return -SKEIN_ENOMEM;
    *x->out.coding = (struct http_coding){.send = undecided_send, .close = undecided_close};
    return 0;
}
