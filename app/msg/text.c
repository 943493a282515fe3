/* SPDX-License-Identifier: Apache-2.0 */
/* Messages as lines of standard input and standard output. */
#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <poll.h>
#include <stdio.h>
#include <unistd.h>

#include "app/msg/tool.h"
#include "base/text/escape.h"
#include "base/text/utf8.h"
#include "skein/file.h"

#define READ_BYTES (64 << 10)

static bool
is_ready(int fd, short events)
{
    return poll(&(struct pollfd){.fd = fd, .events = events}, 1, 0) > 0;
}

static int
read_more(struct tool *tool)
{
    struct wire_writer *input = &tool->input;
    if (tool->input_used > 0) {
        input->count -= tool->input_used;
        memmove(input->data, input->data + tool->input_used, input->count);
        tool->input_used = 0;
    }
    skein_yield(); /* a file is always ready, and the socket needs turns too */
    int rc = is_ready(STDIN_FILENO, POLLIN) ? 0 : skein_wait_readable(STDIN_FILENO, SKEIN_NEVER);
    if (rc < 0)
        return rc;
    ssize_t n = read(STDIN_FILENO, wire_put_space(input, READ_BYTES), READ_BYTES);
    input->count -= READ_BYTES - (n > 0 ? (size_t)n : 0);
    tool->input_ended = n == 0;
    return n < 0 && errno != EAGAIN && errno != EINTR ? -errno : 0;
}

static int
next_line(struct tool *tool, struct skein_bytes *out_line)
{
    const uint8_t *line = NULL, *end = NULL;
    size_t count = 0;
    for (size_t searched = 0; !end; searched = count) {
        count = tool->input.count - tool->input_used;
        if (count > 0) {
            line = tool->input.data + tool->input_used;
            end = memchr(line + searched, '\n', count - searched);
        }
        if (end || tool->input_ended)
            break;
        if (count > tool->options.message_bytes_max + 4)
            return -SKEIN_ETOOBIG;
        int rc = read_more(tool);
        if (rc < 0)
            return rc;
    }
    if (count == 0)
        return 0;
    count = end ? (size_t)(end - line) : count;
    tool->input_used += count + (end != NULL);
    /* Text from Windows: CRLF, and a byte order mark before the first line. */
    if (end && count > 0 && line[count - 1] == '\r')
        count--;
    size_t skipped = tool->next_count == 0 ? utf8_mark_bytes(line, count) : 0;
    *out_line = skein_bytes_static(line + skipped, count - skipped);
    return 1;
}

static int
whole_input(struct tool *tool, struct skein_bytes *out_body)
{
    if (tool->next_count > 0)
        return 0;
    while (!tool->input_ended) {
        int rc = read_more(tool);
        if (rc < 0)
            return rc;
        if (tool->input.count > tool->options.message_bytes_max)
            return -SKEIN_ETOOBIG;
    }
    *out_body = skein_bytes_static(tool->input.data, tool->input.count);
    return 1;
}

int
tool_next_body(struct tool *tool, struct skein_bytes *out_body)
{
    const struct tool_options *o = &tool->options;
    if (tool->next_count == o->count)
        return 0;
    int rc = 1;
    if (o->data)
        *out_body = skein_bytes_static(o->data, strlen(o->data));
    else if ((rc = (o->whole ? whole_input : next_line)(tool, out_body)) <= 0)
        return rc;
    if (o->interval_ns > 0) {
        uint64_t now_ns = skein_now_ns();
        if (tool->next_ns <= now_ns)
            tool->next_ns = now_ns;
        else if ((rc = skein_sleep(tool->next_ns)) < 0)
            return rc;
        tool->next_ns += o->interval_ns;
    }
    /* A publisher without subscribers never has to wait, but must notice signals and new peers. */
    if (++tool->next_count % 4096 == 0)
        skein_yield();
    return 1;
}

static void
put_text(struct wire_writer *out, const char *text)
{
    wire_put_raw(out, text, strlen(text));
}

static void
put_hex(struct wire_writer *out, const char *prefix, uint8_t byte)
{
    put_text(out, prefix);
    wire_put_u8(out, (uint8_t) "0123456789abcdef"[byte >> 4]);
    wire_put_u8(out, (uint8_t) "0123456789abcdef"[byte & 15]);
}

/* JSON strings are Unicode, so other bytes are written in hex, as the member NAME_hex. */
static void
put_member(struct wire_writer *out, const char *name, struct skein_bytes value)
{
    bool is_text = utf8_valid(value.data, value.count);
    put_text(out, name);
    put_text(out, is_text ? "\":" : "_hex\":\"");
    if (is_text) {
        escape_json_to_wire(out, value.data, value.count, 0);
        return;
    }
    for (size_t i = 0; i < value.count; i++)
        put_hex(out, "", value.data[i]);
    wire_put_u8(out, '"');
}

static void
put_json(struct wire_writer *out, const struct skein_msg *message, bool has_topic)
{
    put_member(out, "{\"body", message->body);
    if (has_topic)
        put_member(out, ",\"topic", message->topic);
    for (uint32_t i = 0; i < message->part_count; i++) {
        put_member(out, i == 0 ? ",\"parts\":[{\"body" : ",{\"body", message->parts[i]);
        put_text(out, i + 1 == message->part_count ? "}]" : "}");
    }
    const char *name = message->identity ? message->identity->name : "";
    if (name[0])
        put_member(out, ",\"identity", skein_bytes_static(name, strlen(name)));
    char numbers[64];
    snprintf(numbers, sizeof(numbers), ",\"peer\":%" PRIu64, message->peer);
    put_text(out, numbers);
    snprintf(numbers, sizeof(numbers), ",\"gap\":%" PRIu32, message->gap_count);
    put_text(out, message->gap_count ? numbers : "");
    wire_put_u8(out, '}');
}

/* A peer's bytes must not control the terminal. */
static void
put_plain(struct wire_writer *out, struct skein_bytes bytes, bool to_terminal)
{
    if (!to_terminal) {
        wire_put_raw(out, bytes.data, bytes.count);
        return;
    }
    bool is_text = utf8_valid(bytes.data, bytes.count);
    for (size_t i = 0; i < bytes.count; i++) {
        uint8_t byte = bytes.data[i];
        bool c1 = is_text && ((byte == 0xc2 && bytes.data[i + 1] < 0xa0) ||
                              (byte >= 0x80 && byte < 0xa0 && bytes.data[i - 1] == 0xc2));
        if ((byte < 0x20 && byte != '\t') || byte == 0x7f || (byte > 0x7f && !is_text) || c1)
            put_hex(out, "\\x", byte);
        else
            wire_put_u8(out, byte);
    }
}

static int64_t
write_all(void *arg)
{
    const struct wire_writer *out = arg;
    for (size_t done = 0; done < out->count;) {
        ssize_t n = write(STDOUT_FILENO, out->data + done, out->count - done);
        if (n < 0 && errno == EAGAIN)
            poll(&(struct pollfd){.fd = STDOUT_FILENO, .events = POLLOUT}, 1, -1);
        else if (n < 0 && errno != EINTR)
            return -errno;
        done += n > 0 ? (size_t)n : 0;
    }
    return 0;
}

int
tool_print(struct tool *tool, const struct skein_msg *messages, size_t count)
{
    struct wire_writer *out = &tool->output;
    bool to_terminal = isatty(STDOUT_FILENO);
    out->count = 0;
    for (const struct skein_msg *message = messages; message < messages + count; message++) {
        if (tool->options.json) {
            put_json(out, message, tool->mode->pattern == SKEIN_MSG_SUB);
        } else {
            put_plain(out, message->body, to_terminal);
            for (uint32_t i = 0; i < message->part_count; i++) {
                wire_put_u8(out, '\t');
                put_plain(out, message->parts[i], to_terminal);
            }
        }
        wire_put_u8(out, '\n');
    }
    /* A write that may block goes to a helper thread, so that heartbeats go on meanwhile. */
    bool immediate = out->count <= PIPE_BUF && is_ready(STDOUT_FILENO, POLLOUT);
    int rc = (int)(immediate ? write_all(out) : skein_work(write_all, out));
    if (rc < 0 && rc != -EPIPE && rc != -SKEIN_ECANCELED)
        fprintf(stderr, "skein msg: standard output: %s\n", skein_error_text(rc));
    return rc < 0 && rc != -SKEIN_ECANCELED ? FLAGS_EXIT_OUTPUT : 0;
}
