/* SPDX-License-Identifier: Apache-2.0 */
#include "http/h1/parse.h"

/* Framing bytes that may arrive beyond what the data and ordinary size lines account for. */
#define OVERHEAD_BYTES_MAX 16384
#define SIZE_LINE_BYTES 24

size_t
h1_head_bytes(const char *data, size_t count, size_t *scanned)
{
    const char *end = data + count;
    for (const char *at = data + *scanned; (at = memchr(at, '\n', (size_t)(end - at)));) {
        at++;
        if (at < end && at[0] == '\n')
            return (size_t)(at + 1 - data);
        if (at + 1 < end && at[0] == '\r' && at[1] == '\n')
            return (size_t)(at + 2 - data);
    }
    *scanned = count < 2 ? 0 : count - 2;
    return 0;
}

/* The start of the next line if a line ends at @at, else NULL. A head ends in a line feed, so the
 * scans in this file stop without a test for its end. */
static char *
next_line(char *at, bool lenient)
{
    if (at[0] == '\r')
        return at[1] == '\n' ? at + 2 : NULL;
    return lenient && at[0] == '\n' ? at + 1 : NULL;
}

struct framing {
    struct h1_head *head;
    bool coded, other_coding, bad_expectation, two_hosts;
    bool response, bodiless;
};

static bool
note_codings(struct framing *framing, const char *value)
{
    const char *rest = http_list_find(value, "chunked");
    if (framing->response && (!value[0] || http_same(value, "identity")))
        return true;
    /* Chunked comes once, and last. */
    if (framing->head->chunked || (rest && *rest))
        return false;
    framing->coded = true;
    framing->head->chunked = rest != NULL;
    framing->other_coding |= !http_same(value, "chunked");
    return true;
}

/* A response may repeat its length, in several fields or as a list (RFC 9110, section 8.6). */
static bool
note_lengths(struct h1_head *head, const char *value)
{
    do {
        uint64_t length;
        value = http_parse_digits(value + strspn(value, " \t"), &length);
        if (!value || (head->length != HTTP_LENGTH_UNKNOWN && head->length != length))
            return false;
        head->length = length;
        value += strspn(value, " \t");
    } while (*value++ == ',');
    return value[-1] == '\0';
}

#define IS(literal) (bytes == sizeof(literal) - 1 && memcmp(name, literal, bytes) == 0)

/* Returns false for a header that makes the framing ambiguous. */
static bool
note(struct framing *framing, const char *name, size_t bytes, const char *value)
{
    struct h1_head *head = framing->head;
    if (IS("host")) {
        framing->two_hosts |= head->host != NULL;
        head->host = value;
    } else if (framing->bodiless && (IS("content-length") || IS("transfer-encoding"))) {
        return true; /* they describe a body that does not follow */
    } else if (IS("content-length")) {
        if (framing->response)
            return note_lengths(head, value);
        return head->length == HTTP_LENGTH_UNKNOWN && http_parse_length(value, &head->length);
    } else if (IS("transfer-encoding")) {
        return note_codings(framing, value);
    } else if (IS("connection")) {
        head->close |= http_list_find(value, "close") != NULL;
        head->keep_alive |= http_list_find(value, "keep-alive") != NULL;
    } else if (IS("expect")) {
        head->wants_continue = http_same(value, "100-continue");
        framing->bad_expectation |= !head->wants_continue;
    }
    return true;
}

static int
parse_fields(char *at, const char *end, bool lenient, struct http_fields *fields,
             struct framing *framing)
{
    fields->count = 0;
    while (next_line(at, lenient) != end) {
        char *name = at;
        for (char c; (c = http_token_chars[(uint8_t)*at]); at++)
            *at = c;
        size_t name_bytes = (size_t)(at - name);
        if (name_bytes == 0 || *at != ':')
            return 400;
        *at++ = '\0';
        while (*at == ' ' || *at == '\t')
            at++;
        char *value = at, *value_end = at + http_value_span(at, (size_t)(end - at));
        at = next_line(value_end, lenient);
        if (!at || at == end)
            return 400;
        while (value_end > value && (value_end[-1] == ' ' || value_end[-1] == '\t'))
            value_end--;
        *value_end = '\0';
        if (fields->count == fields->capacity)
            return 431;
        fields->at[fields->count++] = (struct skein_http_field){name, value};
        if (framing && !note(framing, name, name_bytes, value))
            return 400;
    }
    return 0;
}

static int
check_framing(const struct framing *framing)
{
    struct h1_head *head = framing->head;
    head->close |= head->version == 10 && !head->keep_alive;
    if (!framing->coded)
        return 0;
    if (!head->chunked || head->length != HTTP_LENGTH_UNKNOWN || head->version == 10)
        return 400;
    return framing->other_coding ? 501 : 0;
}

/* Reads "HTTP/1.x" and advances *@at. */
static int
parse_version(char **at, const char *end, int *out_version)
{
    char *text = *at;
    if (end - text < 9 || memcmp(text, "HTTP/", 5) != 0)
        return 400;
    if (text[5] != '1' || text[6] != '.' || (text[7] != '0' && text[7] != '1') ||
        (text[8] >= '0' && text[8] <= '9'))
        return 505;
    *out_version = 10 + text[7] - '0';
    *at += 8;
    return 0;
}

/* Splits "http://host/path" in place, by moving the host over the scheme to make room for a NUL and
 * for the slash of an empty path. */
static bool
split_absolute_form(char *target, struct h1_head *head)
{
    const char *host = http_skip_prefix(target, "http://");
    if (!host && !(host = http_skip_prefix(target, "https://")))
        return false;
    size_t bytes = strcspn(host, "/?");
    char *path = target + (host - target) + bytes;
    memmove(target, host, bytes);
    target[bytes] = '\0';
    if (*path != '/')
        *--path = '/';
    head->host = target;
    head->target = path;
    return bytes > 0;
}

static int
check_target(char *target, struct h1_head *head)
{
    if (target[0] == '/')
        return 0;
    if (strcmp(head->method, "CONNECT") == 0)
        return 501;
    if (strcmp(target, "*") == 0)
        return strcmp(head->method, "OPTIONS") == 0 ? 0 : 400;
    return split_absolute_form(target, head) ? 0 : 400;
}

int
h1_parse_request(char *data, size_t bytes, bool lenient, struct http_fields *fields,
                 struct h1_head *out_head)
{
    const char *end = data + bytes;
    struct framing framing = {.head = out_head};
    *out_head = (struct h1_head){.length = HTTP_LENGTH_UNKNOWN};
    /* Old clients send an empty line after a body (RFC 9112, section 2.2). */
    char *method = data[0] == '\r' && data[1] == '\n' ? data + 2 : data;
    char *at = method;
    while (http_token_chars[(uint8_t)*at])
        at++;
    if (at == method || *at != ' ')
        return 400;
    *at++ = '\0';
    char *target = at;
    while ((uint8_t)*at > ' ' && *at != 0x7f && *at != '#')
        at++;
    if (at == target || *at != ' ')
        return 400;
    *at++ = '\0';
    out_head->method = method;
    out_head->target = target;
    int status = parse_version(&at, end, &out_head->version);
    if (status != 0)
        return status;
    at = next_line(at, lenient);
    if (!at || at == end)
        return 400;
    if ((status = parse_fields(at, end, lenient, fields, &framing)) != 0 ||
        (status = check_framing(&framing)) != 0)
        return status;
    if (framing.two_hosts || (!out_head->host && out_head->version == 11 && !lenient))
        return 400;
    if ((status = check_target(target, out_head)) != 0)
        return status;
    if (out_head->host && !http_is_authority(out_head->host))
        return 400;
    out_head->wants_continue &= out_head->version == 11;
    return framing.bad_expectation ? 417 : 0;
}

int
h1_parse_response(char *data, size_t bytes, bool bodiless, struct http_fields *fields,
                  struct h1_head *out_head)
{
    const char *end = data + bytes, *version = http_skip_prefix(data, "HTTP/1.");
    *out_head = (struct h1_head){.length = HTTP_LENGTH_UNKNOWN};
    if (!version || version[0] < '0' || version[0] > '9' || version[1] != ' ')
        return 400;
    out_head->version = version[0] == '0' ? 10 : 11;
    char *at = data + (version + 1 - data);
    while (*at == ' ')
        at++;
    uint64_t code;
    if (http_parse_digits(at, &code) != at + 3 || code < 100 || (uint8_t)at[3] > ' ')
        return 400;
    out_head->status = (int)code;
    while (*at != '\r' && *at != '\n')
        at++;
    if (!(at = next_line(at, true)) || !(end = h1_repair_fields(at, end)))
        return 400;
    struct framing framing = {.head = out_head,
                              .response = true,
                              .bodiless = bodiless || !http_status_has_body(out_head->status)};
    int status = parse_fields(at, end, true, fields, &framing);
    return status != 0 ? status : check_framing(&framing);
}

int
h1_parse_trailers(char *data, size_t bytes, bool sloppy, struct http_fields *fields)
{
    const char *end = sloppy ? h1_repair_fields(data, data + bytes) : data + bytes;
    return end ? parse_fields(data, end, sloppy, fields, NULL) : 400;
}

static bool
size_line_ends(struct h1_chunks *chunks)
{
    uint64_t earned = chunks->left + SIZE_LINE_BYTES;
    chunks->overhead_bytes -= (uint32_t)http_min(chunks->overhead_bytes, earned);
    chunks->state = chunks->left > 0 ? H1_CHUNK_DATA : H1_CHUNK_TRAILERS;
    return true;
}

static bool
enter(struct h1_chunks *chunks, enum h1_chunk_state state)
{
    chunks->state = state;
    return true;
}

/* What a response may do besides. Returns false if @c is not such a case. */
static bool
chunks_take_sloppy(struct h1_chunks *chunks, char c)
{
    enum h1_chunk_state state = chunks->state;
    if (state == H1_CHUNK_START)
        return c == ' ' || c == '\t';
    if (state == H1_CHUNK_SPACE && c == '\r')
        return enter(chunks, H1_CHUNK_SIZE_LF);
    if (c != '\n')
        return false;
    if (state == H1_CHUNK_DATA)
        return enter(chunks, H1_CHUNK_START);
    return (state == H1_CHUNK_SIZE || state == H1_CHUNK_SPACE || state == H1_CHUNK_EXTENSION) &&
           size_line_ends(chunks);
}

static bool
chunks_take(struct h1_chunks *chunks, char c)
{
    int digit = http_hex(c);
    if (chunks->sloppy && chunks_take_sloppy(chunks, c))
        return true;
    switch (chunks->state) {
    case H1_CHUNK_START:
    case H1_CHUNK_SIZE:
        if (digit >= 0) {
            chunks->left = chunks->left * 16 + (uint64_t)digit;
            return chunks->left < UINT64_C(1) << 59 && enter(chunks, H1_CHUNK_SIZE);
        }
        if (chunks->state == H1_CHUNK_START)
            return false;
        if (c == '\r')
            return enter(chunks, H1_CHUNK_SIZE_LF);
        __attribute__((fallthrough));
    case H1_CHUNK_SPACE:
        if (c == ' ' || c == '\t')
            return enter(chunks, H1_CHUNK_SPACE);
        return c == ';' && enter(chunks, H1_CHUNK_EXTENSION);
    case H1_CHUNK_EXTENSION:
        return c == '\r' ? enter(chunks, H1_CHUNK_SIZE_LF) : http_value_span(&c, 1) == 1;
    case H1_CHUNK_SIZE_LF:
        return c == '\n' && size_line_ends(chunks);
    case H1_CHUNK_DATA:
        return c == '\r' && enter(chunks, H1_CHUNK_DATA_LF);
    case H1_CHUNK_DATA_LF:
        return c == '\n' && enter(chunks, H1_CHUNK_START);
    case H1_CHUNK_TRAILERS:
        break;
    }
    return false;
}

ssize_t
h1_chunks_step(struct h1_chunks *chunks, const char *data, size_t count)
{
    size_t at = 0;
    for (; at < count && chunks->state != H1_CHUNK_TRAILERS; at++) {
        if (chunks->state == H1_CHUNK_DATA && chunks->left > 0)
            break;
        if (++chunks->overhead_bytes > OVERHEAD_BYTES_MAX || !chunks_take(chunks, data[at]))
            return -SKEIN_EPROTO;
    }
    return (ssize_t)at;
}
