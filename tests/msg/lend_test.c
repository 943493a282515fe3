/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: lent requests and replies arrive intact and are released once, and skein_msgt_recv_into
 * fills the caller's buffer, in every dialect. copies_test.py counts the copies. */
#include <stdatomic.h>

#include "skein/msg_thread.h"
#include "skein/unstable/msg_thread.h"
#include "tests/support/msg_fixture.h"

#define WAIT_MS 60000
#define BYTES ((size_t)300000)
#define ROUND_COUNT 6

static uint8_t data[BYTES + ROUND_COUNT], buffer[BYTES];

static void
count_release(void *arg)
{
    atomic_fetch_add((atomic_int *)arg, 1);
}

/* Even rounds have a lent reply with parts, and odd ones an echo from the caller's buffer. */
static void
exchange(struct skein_msgt *req, struct skein_msgt *rep, int round, bool has_parts,
         atomic_int *release_count)
{
    struct skein_msg sent = skein_msg_of(data + round, BYTES), *request = NULL, *reply = NULL;
    struct skein_bytes parts[] = {sent.body, skein_bytes_static("end", 3)};
    struct skein_msgt_pending *pending = NULL;
    MUST_BE(
        skein_msgt_request_start_lent(req, &sent, count_release, release_count, &pending, WAIT_MS),
        0);
    size_t capacity = round == 2 ? BYTES - 1 : BYTES;
    MUST_BE(skein_msgt_recv_into(rep, buffer, capacity, &request, WAIT_MS), 0);
    MUST(skein_bytes_equal(request->body, sent.body));
    MUST_BE(request->body.data == buffer, capacity == BYTES);
    if (round % 2 == 0) {
        sent.parts = parts;
        sent.part_count = has_parts ? 2 : 0;
        MUST_BE(skein_msgt_reply_lent(rep, request, &sent, count_release, release_count, WAIT_MS),
                0);
    } else {
        MUST_BE(skein_msgt_reply(rep, request, request, WAIT_MS), 0);
    }
    skein_msgt_release(request);
    memset(buffer, 0, sizeof(buffer));
    MUST_BE(skein_msgt_request_wait(pending, &reply, WAIT_MS), 0);
    MUST(skein_bytes_equal(reply->body, sent.body) && reply->part_count == sent.part_count);
    for (uint32_t i = 0; i < sent.part_count; i++)
        MUST(skein_bytes_equal(reply->parts[i], parts[i]));
    skein_msgt_release(reply);
    skein_msgt_request_end(pending);
}

int
main(void)
{
    for (size_t i = 0; i < sizeof(data); i++)
        data[i] = (uint8_t)(i % 251);
    for (int dialect = 0; dialect < SKEIN_MSG_DIALECT_COUNT; dialect++) {
        struct skein_msg_endpoint_options options = {.dialect = dialect};
        struct skein_msgt *req = NULL, *rep = NULL;
        char url[SKEIN_MSG_URL_BYTES];
        atomic_int release_count = 0;
        MUST_BE(skein_msgt_open(&req, SKEIN_MSG_REQ, NULL, NULL), 0);
        MUST_BE(skein_msgt_open(&rep, SKEIN_MSG_REP, NULL, NULL), 0);
        MUST_BE(skein_msgt_listen(rep, "tcp://127.0.0.1:0", NULL, NULL), 0);
        MUST_BE(skein_msgt_endpoint_url(rep, 0, url), 0);
        MUST_BE(skein_msgt_connect(req, url, &options, NULL), 0);
        for (int round = 0; round < ROUND_COUNT; round++)
            exchange(req, rep, round, dialect != SKEIN_MSG_DIALECT_SP, &release_count);
        skein_msgt_close(req);
        skein_msgt_close(rep);
        MUST_BE(release_count, ROUND_COUNT + ROUND_COUNT / 2);
    }
    return 0;
}
