/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_QUIC_CASES_H
#define TESTS_QUIC_CASES_H

#include <errno.h>
#include <string.h>

#include "base/mem.h"
#include "base/units.h"
#include "tests/support/check.h"
#include "tests/support/quic_fixture.h"

#define KIB ((size_t)1 << 10)
#define MIB ((size_t)1 << 20)
#define DEFAULTS ((struct skein_quic_options){0})
#define PATIENT quic_test_patient()

#define ON_KERNEL 1u
#define IN_SIMULATOR 2u /* where waiting for a timeout takes no time */
#define ANYWHERE (ON_KERNEL | IN_SIMULATOR)

struct quic_case {
    const char *name;
    void (*run)(struct check *check);
    unsigned places;
};

#define QUIC_CASE(function, places) \
    {                               \
#function, function, places \
    }

/* Each list ends with a zeroed entry. */
extern const struct quic_case connection_cases[], stream_cases[], network_cases[], limit_cases[],
    pool_cases[], relay_cases[];

#endif
