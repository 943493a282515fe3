/* SPDX-License-Identifier: Apache-2.0 */
/*
 * skein/node_cluster.h with two nodes in one runtime. Node 1 is the relay, and node 2 joins by a
 * ticket and has no address. They follow the view and the events, check roles, and speak a protocol
 * of their own. The port is $COMPAT_PORT + 11.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <skein/core.h>
#include <skein/node_cluster.h>
#include <skein/table.h>

#define SECOND UINT64_C(1000000000)
#define SOON skein_deadline_in(30 * SECOND)
#define CHECK(condition)   \
    ((condition) ? (void)0 \
                 : (fprintf(stderr, "line %d: %s: %s\n", __LINE__, #condition, why), _exit(1)))

static char why[SKEIN_WHY_BYTES_MAX];

static void
apply(void *table, const struct skein_command *command, struct skein_reply *reply)
{
    skein_table_write(table, "last", 4, command->data, command->count);
}

static void
query(void *table, const struct skein_command *command, struct skein_reply *reply)
{
    char last = 0;
    skein_table_read(table, "last", 4, &last, 1);
    skein_reply_put(reply, &last, 1);
}

/* The protocol: the answer to a byte is the caller's number. */
static void
answer(void *arg, struct skein_quic_conn *conn, uint32_t from)
{
    struct skein_stream *stream;
    for (uint8_t byte; skein_quic_stream_accept(conn, &stream, SOON) == 0;
         skein_stream_close(stream))
        CHECK(skein_stream_read_all(stream, &byte, 1, SOON) == 0 &&
              skein_stream_write(stream, &(uint8_t){from}, 1, SOON) == 0);
}

static uint32_t
ask_who_calls(struct skein_node *node, uint32_t other)
{
    struct skein_quic_conn *conn;
    struct skein_stream *stream;
    uint8_t byte;
    CHECK(skein_node_connect(node, other, "who/1", &conn, SOON) == 0 &&
          skein_quic_stream_open(conn, &stream, SOON) == 0);
    CHECK(skein_stream_write(stream, "?", 1, SOON) == 0 &&
          skein_stream_read_all(stream, &byte, 1, SOON) == 0);
    skein_stream_close(stream);
    skein_quic_conn_close(conn);
    return byte;
}

static int
start(void *arg, struct skein_node *node, const char *listen, char out_why[SKEIN_REPLICA_WHY_BYTES])
{
    return skein_node_serve(node, "who/1", SKEIN_ROLE_ADMIN, answer, NULL, out_why);
}

/* Runs an operation, and returns the text that its result has for @name. */
static char *
manage(struct skein_node *node, const char *operation, const char *args, const char *name)
{
    char *result, *value;
    int rc;
    for (int i = 0;
         (rc = skein_node_manage(node, operation, args, &result, why)) == -SKEIN_EAGAIN && i < 200;
         i++)
        CHECK(skein_sleep(skein_deadline_in(SECOND / 10)) == 0);
    CHECK(rc == 0 && (value = strstr(result, name)));
    value = strchr(value + strlen(name), '"') + 1;
    value = strndup(value, strcspn(value, "\""));
    skein_free(result);
    return value;
}

static void
note_event(void *out_node, const struct skein_node_event *event)
{
    CHECK(strcmp(event->type, "member.added") == 0 && event->time_ms > 0 && event->message[0] &&
          event->data[0] == '{' && event->cursor[0]);
    *(uint32_t *)out_node = event->node;
}

static int
run(void *arg)
{
    static const struct skein_machine_ops machine = {
        .name = "last", .apply = apply, .query = query};
    const struct skein_node_options options = {.machine = &machine, .start = start};
    char text[SKEIN_PUBLIC_KEY_TEXT_BYTES], peers[120], cursor[SKEIN_NODE_CURSOR_BYTES] = "", last;
    struct skein_node *first, *second;
    struct skein_node_view view = SKEIN_ZEROED;
    struct skein_key key, stranger;
    enum skein_role role;
    uint32_t added = 0;
    CHECK(skein_key_generate(&key) == 0 && skein_key_generate(&stranger) == 0 &&
          skein_key_store(&key, "1.key") == 0);
    snprintf(peers, sizeof peers, "1=%s@127.0.0.1:%d",
             skein_public_key_format(&key.public_key, text),
             (getenv("COMPAT_PORT") ? atoi(getenv("COMPAT_PORT")) : 7560) + 11);

    char *first_flags[] = {"--node=1", "--data=1", "--key=1.key", "--peers",
                           peers,      "--relay",  peers + 2,     "--segment-bytes=1M"};
    CHECK(skein_node_open(&first, &options, 8, first_flags, why) == 0 && skein_node_quic(first));
    while (!view.leads)
        CHECK(skein_node_wait_view(first, &view, SOON) == 0);
    CHECK(view.node == 1 && view.leader_node == 1 && view.term > 0 && view.member_count == 1 &&
          view.digest != 0);
    CHECK(skein_node_wait_events(first, "member.added", cursor, note_event, &added, 0) ==
              -SKEIN_ETIMEDOUT &&
          cursor[0]);
    CHECK(skein_node_manage(first, "no-such-operation", NULL, NULL, NULL) == -SKEIN_EINVALID);

    char *second_flags[] = {"--data=2", "--ticket",
                            manage(first, "invite", "{\"valid_seconds\": 600}", "\"ticket\""),
                            "--segment-bytes=1M"};
    CHECK(skein_node_open(&second, &options, 4, second_flags, why) == 0);
    for (view = (struct skein_node_view)SKEIN_ZEROED;
         view.member_count < 2 || !view.members[1].votes;)
        CHECK(skein_node_wait_view(second, &view, SOON) == 0);
    CHECK(view.node == 2 && view.members[1].node == 2 && !view.members[1].is_witness &&
          skein_public_key_equal(&view.members[0].key, &key.public_key));
    while (added != 2)
        CHECK(skein_node_wait_events(first, "member.added", cursor, note_event, &added, SOON) > 0);
    CHECK(skein_node_write(second, "", 0, "x", 1, NULL, 0) == 0 &&
          skein_node_read(first, "", 0, "?", 1, &last, 1) == 1 && last == 'x');

    char *token = manage(second, "create-token", "{\"name\": \"watcher\", \"role\": \"monitor\"}",
                         "\"token\"");
    CHECK(skein_node_token_role(first, token, true, &role) == 0 && role == SKEIN_ROLE_MONITOR);
    CHECK(skein_node_token_role(first, "forged", false, &role) == 0 && role == SKEIN_ROLE_NONE);
    CHECK(skein_node_key_role(second, &key.public_key, true, &role) == 0 &&
          role == SKEIN_ROLE_ADMIN);
    CHECK(skein_node_key_role(second, &stranger.public_key, false, &role) == 0 &&
          role == SKEIN_ROLE_NONE);
    CHECK(ask_who_calls(first, 2) == 1 && ask_who_calls(second, 1) == 2);
    CHECK(skein_node_connect(first, 9, "who/1", &(struct skein_quic_conn *){0}, SOON) ==
          -SKEIN_ENOTFOUND);
    skein_node_close(second);
    skein_node_close(first);
    free(token), free(second_flags[2]);
    return 0;
}

int
main(void)
{
    int result;
    CHECK(skein_runtime_run(&(struct skein_runtime_options){.shard_count = 1}, run, NULL, &result,
                            why) == 0 &&
          result == 0);
    puts("passed");
    return 0;
}
