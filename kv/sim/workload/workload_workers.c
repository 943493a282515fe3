/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the workers of a job queue, which each have a connection, to alternating nodes. They block
 * one after another, and one command then pushes a job for each. Afterwards they call scripts that
 * are so long that nodes send each other only the text's digest (replica/texts.h).
 *
 * No job may reach two workers, and each call must run its own script. That workers are served in
 * the order in which they blocked is checked only in a calm run, because a slow node may lose its
 * turn.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "replica/texts.h"
#include "kv/sim/oracle/oracle.h"
#include "kv/sim/transactions/transactions.h"

#define WORKER_COUNT 5u
#define SCRIPT_COUNT 3u
#define PAUSE_NS_MAX (2 * SECOND_NS)
/* The pause between two workers' blocking commands. Without faults, it is long enough for the first
 * worker to have joined the queue of waiters. */
#define APART_NS (100 * MS_NS)
#define PATIENCE_NS (400 * MS_NS)
#define WORDS_MAX 16

/* "K" stands for the key of the round, and "D" for another with the same hash tag. */
static const struct form {
    const char *wait[WORDS_MAX], *push[WORDS_MAX];
} forms[] = {
    {{"BLPOP", "K", "1"}, {"RPUSH", "K", "1", "2", "3", "4", "5"}},
    {{"BRPOP", "D", "K", "1"}, {"LPUSH", "K", "1", "2", "3", "4", "5"}},
    {{"BLMOVE", "K", "D", "LEFT", "LEFT", "1"}, {"RPUSH", "K", "1", "2", "3", "4", "5"}},
    {{"BLMPOP", "1", "1", "K", "LEFT"}, {"RPUSH", "K", "1", "2", "3", "4", "5"}},
    {{"BZPOPMIN", "K", "1"}, {"ZADD", "K", "1", "a", "2", "b", "3", "c", "4", "d", "5", "e"}}};

struct workers {
    struct sim_cluster *cluster;
    struct kv_client *connections[WORKER_COUNT], *producer;
    struct kv_reply reply;
    char key[32], other[32];
};

static void
send_words(struct workers *self, struct kv_client **connection, const char *const *words)
{
    struct kv_arg argv[WORDS_MAX];
    uint32_t argc = 0;
    for (; words[argc]; argc++) {
        const char *word = words[argc];
        if (strcmp(word, "K") == 0)
            word = self->key;
        else if (strcmp(word, "D") == 0)
            word = self->other;
        argv[argc] = (struct kv_arg){(const uint8_t *)word, strlen(word)};
    }
    if (!*connection)
        return;
    kv_client_send(*connection, argv, argc);
    if (kv_client_flush(*connection,
                        skein_deadline_in(sim_stretch_ns(&self->cluster->plan, PATIENCE_NS))) < 0)
        workload_close(connection);
}

/* The number in the reply's last string, or 0. */
static unsigned long
receive_number(struct workers *self, struct kv_client **connection, uint64_t deadline_ns)
{
    char text[16] = "";
    kv_reply_deinit(&self->reply);
    self->reply = (struct kv_reply){0};
    if (*connection && kv_client_receive(*connection, &self->reply, deadline_ns) < 0)
        workload_close(connection);
    const struct kv_reply *last = &self->reply;
    while (last->element_count > 0)
        last = &last->elements[last->element_count - 1];
    if (last->type == KV_REPLY_BULK && last->text.count > 0 && last->text.count < sizeof text)
        memcpy(text, last->text.data, last->text.count);
    return strtoul(text, NULL, 10);
}

static void
hand_out_jobs(struct workers *self)
{
    struct sim_cluster *cluster = self->cluster;
    const struct form *form = &forms[transactions_below(BASE_COUNT_OF(forms))];
    /* Check the order of the workers only without faults and long distances, because a worker at a
     * distant node may join the queue after one that blocked later. */
    bool is_judged = oracle_is_calm(cluster) && !cluster->plan.distant;
    /* A witness serves no worker, and neither does a data node that is not attached. */
    bool serves_all =
        !cluster->plan.witness && cluster->plan.node_count == cluster->plan.founder_count;
    unsigned long seen = 0, served_count = 0;
    for (uint32_t i = 0; i < WORKER_COUNT; i++) {
        send_words(self, &self->connections[i], form->wait);
        if (skein_sleep(skein_deadline_in(is_judged ? APART_NS : APART_NS / 10)) < 0 ||
            cluster->workload_stopping)
            return;
    }
    send_words(self, &self->producer, form->push);
    uint64_t deadline_ns = skein_deadline_in(sim_stretch_ns(&self->cluster->plan, PATIENCE_NS));
    (void)receive_number(self, &self->producer, deadline_ns);
    for (uint32_t i = 0; i < WORKER_COUNT; i++) {
        unsigned long job = receive_number(self, &self->connections[i], deadline_ns);
        if (job == 0 && !serves_all)
            continue;
        served_count++;
        if (job > WORKER_COUNT || (job > 0 && seen >> job & 1))
            sim_violation(cluster, SIM_SAFETY, "%s has delivered job %lu of %s once too often",
                          form->wait[0], job, self->key);
        else if (is_judged && oracle_is_calm(cluster) && job != served_count)
            sim_violation(cluster, SIM_SAFETY, "worker %u in %s got job %lu of %s", i + 1,
                          form->wait[0], job, self->key);
        else
            seen |= 1ul << job;
    }
}

/* Calls one of several scripts, and checks by the reply that the right one has run. All their texts
 * have the same length, so the nodes cannot tell them apart by length. */
static void
call_script(struct workers *self, struct kv_client **connection)
{
    char text[2 * TEXT_BYTES_MIN];
    uint32_t script = 1 + transactions_below(SCRIPT_COUNT);
    snprintf(text, sizeof text, "redis.call('DEL', KEYS[1], KEYS[2]) return '%u' --%*s", script,
             (int)TEXT_BYTES_MIN, "");
    send_words(self, connection, WORKLOAD_WORDS("EVAL", text, "2", "K", "D"));
    unsigned long answered = receive_number(
        self, connection, skein_deadline_in(sim_stretch_ns(&self->cluster->plan, PATIENCE_NS)));
    if (answered != 0 && answered != script)
        sim_violation(self->cluster, SIM_SAFETY, "a call of script %u has run script %lu", script,
                      answered);
}

static bool
goes_on(const struct sim_cluster *cluster)
{
    return !cluster->workload_stopping && (cluster->faults_on || cluster->plan.calm);
}

void
workload_workers_main(void *arg)
{
    struct workers self = {arg};
    struct sim_cluster *cluster = arg;
    for (uint32_t round = 0;
         skein_sleep(skein_deadline_in(skein_random() % PAUSE_NS_MAX)) == 0 && goes_on(cluster);
         round++) {
        snprintf(self.key, sizeof self.key, "workers:{%u}", round);
        snprintf(self.other, sizeof self.other, "workers:{%u}done", round);
        self.producer = transactions_connect(cluster, 0);
        for (uint32_t i = 0; i < WORKER_COUNT; i++)
            self.connections[i] =
                transactions_connect(cluster, 1 + (round + i) % cluster->plan.node_count);
        hand_out_jobs(&self);
        for (uint32_t i = 0; i < WORKER_COUNT; i++) {
            if (goes_on(cluster))
                call_script(&self, &self.connections[i]);
            workload_close(&self.connections[i]);
        }
        workload_close(&self.producer);
    }
    kv_reply_deinit(&self.reply);
}
