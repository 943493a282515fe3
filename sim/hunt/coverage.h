/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_HUNT_COVERAGE_H
#define SIM_HUNT_COVERAGE_H

#include <stdint.h>

/*
 * What one run has reached: its marks, and the ordered pairs of marks and faults that occurred
 * close together in simulated time. Both go by name, so they mean the same in every process.
 * Recording draws nothing, and so does not change the run.
 */

#define SIM_PAIR_COUNT (1u << 20) /* pairs are hashed into so many bits */
#define SIM_COVERAGE_NAMES_BYTES (64u << 10)

struct sim_coverage {
    uint64_t pairs[SIM_PAIR_COUNT / 64];
    uint32_t names_bytes;
    char names[SIM_COVERAGE_NAMES_BYTES]; /* of the marks, each with its NUL */
};

/* sim_coverage_record - from now on, this process adds to @coverage, which is zeroed. */
void sim_coverage_record(struct sim_coverage *coverage);
/* sim_coverage_mark, sim_coverage_fault - these do nothing unless the process records. A fault
 * counts only in pairs. */
void sim_coverage_mark(const char *name, uint64_t now_ns);
void sim_coverage_fault(const char *name, uint64_t now_ns);

#endif
