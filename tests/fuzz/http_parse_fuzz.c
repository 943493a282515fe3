/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fuzz target: the pure parsers of HTTP. None reads beyond its input, what they accept is free of
 * line breaks and "..", and their verdict does not depend on how the input was split.
 */
#include "base/mem.h"
#include "http/h1/parse.h"
#include "http/url.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t count);

static void
run_head(const char *text, size_t bytes, int kind)
{
    struct skein_http_field room[8];
    struct http_fields fields = {room, 0, 8};
    struct h1_head head = {.length = HTTP_LENGTH_UNKNOWN};
    char *copy = memcpy(mem_alloc(bytes), text, bytes);
    int status = kind == 0   ? h1_parse_trailers(copy, bytes, bytes % 2, &fields)
                 : kind == 1 ? h1_parse_response(copy, bytes, false, &fields, &head)
                             : h1_parse_request(copy, bytes, kind == 2, &fields, &head);
    for (uint32_t i = 0; status == 0 && i < fields.count; i++)
        skein_assert(http_token_bytes(room[i].name) > 0 && !strpbrk(room[i].value, "\r\n"));
    skein_assert(status != 0 || !head.chunked || head.length == HTTP_LENGTH_UNKNOWN);
    skein_assert(status != 0 || kind < 2 || head.target[0] == '/' || head.target[0] == '*');
    mem_free(copy);
}

/* Returns the number of data bytes, or -1. */
static ssize_t
run_chunks(const char *text, size_t count, size_t step)
{
    struct h1_chunks chunks = {.sloppy = count % 2};
    size_t total = 0;
    for (size_t at = 0; at < count && chunks.state != H1_CHUNK_TRAILERS;) {
        ssize_t n = h1_chunks_step(&chunks, text + at, http_min(step, count - at));
        if (n < 0)
            return -1;
        at += (size_t)n;
        size_t data = chunks.state == H1_CHUNK_DATA ? http_min(chunks.left, count - at) : 0;
        chunks.left -= data;
        at += data;
        total += data;
    }
    return (ssize_t)total;
}

static void
run_url(const char *text)
{
    struct http_url url;
    size_t bytes;
    char *out = mem_alloc(strlen(text) + 1);
    if (text[0] == '/' && http_path_decode(text, out))
        skein_assert(out[0] == '/' && !strstr(out, "/../") && !strstr(out, "//"));
    const char *value = http_form_find(text, "c", &bytes);
    if (value)
        http_form_decode(value, bytes, out);
    mem_free(out);
    if (http_url_parse(text, &url))
        mem_free(http_url_resolve(&url, url.target + url.target_bytes / 2));
    skein_assert(http_url_parse("http://a/b/c?d", &url));
    mem_free(http_url_resolve(&url, text));
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t count)
{
    const char *text = (const char *)data;
    size_t scanned = 0, bytes = h1_head_bytes(text, count, &scanned), piecewise = 0;
    scanned = 0;
    for (size_t have = 0; have <= count && piecewise == 0; have++)
        piecewise = h1_head_bytes(text, have, &scanned);
    skein_assert(piecewise == bytes);
    for (int kind = 0; kind < 4 && bytes > 0; kind++)
        run_head(text, bytes, kind);
    skein_assert(run_chunks(text, count, 1) == run_chunks(text, count, SIZE_MAX));
    char *string = memcpy(mem_zalloc(count + 1), text, count);
    run_url(string);
    mem_free(string);
    return 0;
}
