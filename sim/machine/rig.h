/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_RIG_H
#define SIM_RIG_H

#include <string.h>

#include "kv/machine/exec.h"
#include "kv/machine/machine.h"
#include "sim/commands/generate.h"

/* One state machine of the store, without a replica, whose log time the caller sets. */
struct sim_rig {
    void *machine;
    struct keyspace *keys;
    uint64_t time_ms;
    uint8_t edition;
    struct kv_limits limits;
    struct kv_context context; /* of the commands that are added next */
    struct wire_writer batch;  /* emptied by sim_rig_apply and sim_rig_query */
    struct wire_writer reply;  /* to the last batch; a NUL follows it */
};

void sim_rig_open(struct sim_rig *rig);
void sim_rig_close(struct sim_rig *rig);

/* sim_rig_add - append a command to the batch. */
void sim_rig_add(struct sim_rig *rig, const struct kv_arg *argv, uint32_t argc);
/* sim_rig_write - the same from words, as for sim_split. */
void sim_rig_write(struct sim_rig *rig, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* sim_rig_apply - as a leader, which first turns scripts into their effects. **Returns** the
 * replies. */
const char *sim_rig_apply(struct sim_rig *rig);
const char *sim_rig_query(struct sim_rig *rig);
/* sim_rig_take_batch - for a call of the machine's own. The caller releases its data. */
struct replica_command sim_rig_take_batch(struct sim_rig *rig);
/* SIM_RIG_CALL - apply one command of words. */
#define SIM_RIG_CALL(rig, ...) (sim_rig_write(rig, __VA_ARGS__), sim_rig_apply(rig))

#define SIM_TEXT(literal) ((struct kv_arg){(const uint8_t *)(literal), sizeof(literal) - 1})

static inline struct kv_arg
sim_word(const char *text)
{
    return (struct kv_arg){(const uint8_t *)text, strlen(text)};
}

/* sim_split - append the words of @line. Single quotes hold spaces, \xNN is a byte, $[N] is N times
 * "x", and $[N:TEXT] is N times a text. */
void sim_split(const char *line, struct sim_request *request);
/* sim_fits - whether @text is @pattern, in which "..." is any text and $[N] is as above. */
bool sim_fits(const char *text, const char *pattern);

/* sim_rig_require - unless @holds, print the message and the command that replays it, and exit. */
void sim_rig_require(bool holds, const char *format, ...) __attribute__((format(printf, 2, 3)));

/* The parts of sim_machine_test. */
void sim_check_answers(uint64_t seed);
void sim_check_batches(uint64_t seed);
void sim_check_contracts(uint64_t seed);
void sim_check_damage(uint64_t seed);
void sim_check_estimates(uint64_t seed);
void sim_check_eviction(uint64_t seed);
void sim_check_fences(uint64_t seed);
void sim_check_files(uint64_t seed);
void sim_check_formats(uint64_t seed);
void sim_check_geometry(uint64_t seed);
void sim_check_growth(uint64_t seed);
void sim_check_isolation(uint64_t seed);
void sim_check_libraries(uint64_t seed);
void sim_check_overlays(uint64_t seed);
void sim_check_patience(uint64_t seed);
void sim_check_payloads(uint64_t seed);
void sim_check_shares(uint64_t seed);
void sim_check_steps(uint64_t seed);
void sim_check_tables(uint64_t seed);
void sim_check_traces(uint64_t seed);
void sim_check_transfer(uint64_t seed);
void sim_check_turns(uint64_t seed);

#endif
