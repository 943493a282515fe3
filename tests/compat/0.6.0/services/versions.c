/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Two versions of a counter through skein/binding.h, with three nodes in one process. A command is
 * one letter, and a version's description lists its letters: "+" adds 1, and the new "*" doubles.
 * The migration adds 1000. In versions.tar.xz, release 0.6.0 has upgraded nodes 1 and 2. Only
 * their files know what node 3 understands, so they must hold "*" back while it is down.
 *
 *   versions         check
 *   versions make    how the directories were made
 */
#include <pthread.h>
#include <semaphore.h>

#include "../../services.h"

/* ---- the versions ---- */

static void *
load(const void *data, size_t count, char *why)
{
    CHECK(!data || count == 8);
    return data ? memcpy(malloc(8), data, 8) : calloc(1, 8);
}

static void
save(void *count, struct skein_reply *out, char *why)
{
    skein_reply_put(out, count, 8);
}

static void
query(void *count, const struct skein_command *command, struct skein_reply *reply, char *why)
{
    save(count, reply, why);
}

static void
apply(void *count, const struct skein_command *command, struct skein_reply *reply, char *why)
{
    *(uint64_t *)count += *(const char *)command->data == '*' ? *(uint64_t *)count : 1;
    save(count, reply, why);
}

static void
migrate(void *count, uint16_t edition, const struct skein_command *step, struct skein_reply *next,
        char *why)
{
    CHECK(edition == 2 && step->count == 0);
    *(uint64_t *)count += 1000;
}

static bool
encode_again(enum skein_binding_type type, const void *data, size_t count, struct skein_reply *out)
{
    skein_reply_put(out, data, count);
    return true;
}

static enum skein_binding_fit
project(const void *letters, size_t letter_count, const void *command, size_t count,
        struct skein_reply *out)
{
    skein_reply_put(out, command, count);
    return memchr(letters, *(const char *)command, letter_count) ? SKEIN_BINDING_FIT
                                                                 : SKEIN_BINDING_UNFIT;
}

/* ---- nodes ---- */

static struct node {
    uint16_t edition;
    struct skein_gateway gateway;
    pthread_t thread;
} nodes[4];
static char peers[100];
static sem_t happened;

static void
await(void)
{
    while (sem_wait(&happened) != 0)
        continue;
}

static uint16_t
on_start(void *arg, const char *listen, char *why)
{
    sem_post(&happened);
    return 0;
}

static void
on_stop(void *arg)
{
}

static void *
node_main(void *arg)
{
    struct node *node = arg;
    struct skein_binding_machine machine = {.name = "counter",
                                            .edition = node->edition,
                                            .load = load,
                                            .save = save,
                                            .close = free,
                                            .apply = apply,
                                            .query = query};
    const struct skein_binding_program program = {
        .machine = &machine, .gateway = &node->gateway, .start = on_start, .stop = on_stop};
    char number[] = {(char)('0' + (node - nodes)), 0}, why[SKEIN_WHY_BYTES_MAX];
    char *argv[] = {"--node",
                    number,
                    "--data",
                    number,
                    "--peers",
                    peers,
                    "--segment-bytes=1M",
                    "--command-timeout-ms=20000",
                    "--refuse-damaged"};
    BINDING_EXTRAS(machine).migrate = node->edition == 2 ? migrate : NULL;
    BINDING_EXTRAS(machine).encode_again = encode_again;
    BINDING_EXTRAS(machine).project = project;
    BINDING_EXTRAS(machine).description = "+*";
    BINDING_EXTRAS(machine).description_bytes = node->edition;
    if (BINDING_RUN(&program, 9, argv, why) < 0)
        fprintf(stderr, "node %s: %s\n", number, why), _exit(1);
    return NULL;
}

/* Nodes @first to @last. */
static void
start(int first, int last, uint16_t edition)
{
    for (int n = first; n <= last; n++) {
        nodes[n].edition = edition;
        skein_gateway_init(&nodes[n].gateway);
        CHECK(pthread_create(&nodes[n].thread, NULL, node_main, &nodes[n]) == 0);
    }
    for (int n = first; n <= last; n++)
        await();
}

static void
stop(int first, int last)
{
    for (int n = first; n <= last; n++)
        skein_gateway_finish(&nodes[n].gateway);
    for (int n = first; n <= last; n++) {
        pthread_join(nodes[n].thread, NULL);
        skein_gateway_deinit(&nodes[n].gateway);
    }
}

/* ---- a client of node 1 ---- */

static int64_t result;

static void
done(struct skein_gateway_call *call, int status, const void *reply, size_t count)
{
    result = status;
    if (status == 0 && count == 8)
        memcpy(&result, reply, 8);
    sem_post(&happened);
}

/* Returns the count, or an error. */
static int64_t
ask(const char *letter, struct skein_gateway_call call)
{
    call.request = (struct skein_partition_request){.command = letter, .command_bytes = 1};
    call.done = done;
    CHECK(skein_gateway_submit(&nodes[1].gateway, &call) == 0);
    await();
    return result;
}

#define ASK(what, letter, ...) \
    ask(letter, (struct skein_gateway_call){.kind = SKEIN_GATEWAY_##what, __VA_ARGS__})

int
main(int argc, char **argv)
{
    snprintf(peers, sizeof peers, "1=127.0.0.1:%d,2=127.0.0.1:%d,3=127.0.0.1:%d", port(1), port(2),
             port(3));
    sem_init(&happened, 0, 0);
    if (argc > 1) {
        start(1, 3, 1);
        for (int i = 1; i <= 5; i++)
            CHECK(ASK(WRITE, "+") == i);
        stop(1, 2);
        start(1, 2, 2);
        CHECK(ASK(READ, "?") == 5);
        sleep(5); /* the nodes greet each other */
    } else {
        start(1, 2, 2);
        CHECK(ASK(READ, "?") == 5 && ASK(WRITE, "+") == 6);
        CHECK(ASK(WRITE, "*", .timeout_ns = 3 * SKEIN_SECOND) == -SKEIN_EFORMAT);
        start(3, 3, 2);
        CHECK(ASK(WRITE, "*", .edition = 2) == 2012);
        CHECK(ASK(WATCH, "?") >= 0);
    }
    stop(1, 3);
    return 0;
}
