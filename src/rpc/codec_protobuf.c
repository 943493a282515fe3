/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The checks that come before protobuf-c decodes a message. That library recurses into nested
 * messages without a limit, and stores a string without its length, so a NUL byte would shorten it.
 * It also loses numbers when it merges two occurrences of a message.
 */
#include "core/failure.h"
#include "core/fiber/fiber.h"
#include "core/why.h"
#include "rpc/decoder_why.h"
#include "rpc/protobuf.h"
#include "skein/rpc.h"

/* Levels below the outermost message, as in Google's C++, Java and Python libraries. */
#define DEPTH_MAX 100
/* protobuf-c takes about 1 KiB of stack for each level, and any fiber has room for this many. */
#define SHALLOW_DEPTH_MAX 4

__thread char *rpc_decoder_why;

struct decoding {
    const void *type;
    struct pb_bytes bytes;
    void *(*decode)(const void *type, const void *data, size_t count);
    void *message;
};

static bool
has_field(struct pb_bytes rest, uint32_t number)
{
    for (struct pb_field field; rest.count > 0 && pb_next(&rest, &field);)
        if (field.number == number)
            return true;
    return false;
}

/* Returns how deeply messages are nested, or a negative code. It is out of line, so that its array
 * has left the stack when the decoder runs. */
__attribute__((noinline)) static int
check(const void *type, struct pb_bytes rest,
      struct skein_rpc_field (*field_of)(const void *type, uint32_t number))
{
    /* An outer message continues where the inner one ends, so its length is all that is kept. */
    struct {
        const void *type;
        size_t rest_bytes;
    } outer[DEPTH_MAX];
    int depth = 0, deepest = 0;
    while (rest.count > 0 || depth > 0) {
        struct pb_field field;
        if (rest.count == 0) {
            depth--;
            type = outer[depth].type;
            rest.count = outer[depth].rest_bytes;
            continue;
        }
        if (!pb_next(&rest, &field))
            return why_fail(rpc_decoder_why, -SKEIN_EPROTO,
                            "a message is malformed, or of another type");
        if (!field.bytes.data) /* a number */
            continue;
        struct skein_rpc_field kind = field_of(type, field.number);
        if (kind.string_name && kind.message_type && has_field(rest, field.number))
            return why_fail(rpc_decoder_why, -SKEIN_EPROTO,
                            "the message \"%.100s\" (field %u) occurs twice; merge the parts "
                            "before sending them",
                            kind.string_name, field.number);
        if (kind.string_name && !kind.message_type &&
            memchr(field.bytes.data, '\0', field.bytes.count))
            return why_fail(
                rpc_decoder_why, -SKEIN_EPROTO,
                "the string \"%.100s\" (field %u) contains a NUL byte, which a C string "
                "cannot hold; send such data as bytes",
                kind.string_name, field.number);
        if (!kind.message_type)
            continue;
        if (depth == DEPTH_MAX)
            return why_fail(rpc_decoder_why, -SKEIN_EPROTO,
                            "a message is nested too deeply; the limit is %d levels", DEPTH_MAX);
        outer[depth].type = type;
        outer[depth].rest_bytes = rest.count;
        if (++depth > deepest)
            deepest = depth;
        type = kind.message_type;
        rest = field.bytes;
    }
    return deepest;
}

void
skein_rpc_run_deep(void (*fn)(void *arg), void *arg)
{
    deep_stack_visit(
        fn, arg, "a function of skein_rpc_run_deep suspended; do not sleep, wait or do I/O in it");
}

static void
run_decoder(void *arg)
{
    struct decoding *job = arg;
    job->message = job->decode(job->type, job->bytes.data, job->bytes.count);
}

void *
skein_rpc_decode_protobuf(const void *type, const void *data, size_t count,
                          struct skein_rpc_field (*field_of)(const void *type, uint32_t number),
                          void *(*decode)(const void *type, const void *data, size_t count))
{
    struct decoding job = {type, {data, count}, decode, NULL};
    int depth = check(type, job.bytes, field_of);
    if (depth > SHALLOW_DEPTH_MAX)
        skein_rpc_run_deep(run_decoder, &job);
    else if (depth >= 0)
        run_decoder(&job);
    else /* why_fail has blamed this program, but the bytes are a peer's */
        failure_forget(depth);
    return job.message;
}
