/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_STREAM_SUITE_H
#define TESTS_STREAM_SUITE_H

#include "skein/stream.h"
#include "tests/support/check.h"

/* The contract of skein/stream.h, as cases that every implementation must pass. */

struct stream_subject {
    const char *name;
    /* Opens two streams that are connected to each other. Returns 0 or an error. */
    int (*open)(void *arg, struct skein_stream *out_ends[2]);
    void *arg;
    bool has_addresses;
    enum skein_identity_kind identity; /* what each end knows of the other */
};

/* stream_suite_run - run every case. **Runs on** a fiber, on the kernel or in the simulator. */
void stream_suite_run(struct check *check, const struct stream_subject *subject);

/* stream_suite_builtin - run the suite on TCP and Unix sockets, on the pipe and on a stream that
 * is written against the public header alone, then check that pools hand out streams.
 * @arg: a struct check. */
int stream_suite_builtin(void *arg);

#endif
