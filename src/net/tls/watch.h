/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_TLS_WATCH_H
#define NET_TLS_WATCH_H

#include "net/tls/expiry.h"

/*
 * Looks after the files of a server's TLS port: reloads them, and says what it cannot use and what
 * is about to run out. Its owner calls tls_watch_turn about once a second.
 */

#define TLS_WATCH_TEXT_BYTES 400

struct tls_watch {
    struct skein_tls *tls;     /* borrowed */
    const char *module, *port; /* for the log */
    /* In seconds since 1970, or 0. The first includes the intermediates. */
    uint64_t certificate_expiry_s, authority_expiry_s, crl_expiry_s;
    /* For an operator, or "": why the files are not in use, and what needs renewing now. */
    char failure[TLS_WATCH_TEXT_BYTES], warning[TLS_WATCH_TEXT_BYTES];
    struct {
        uint64_t end_s, next_s;
    } logged[TLS_PART_COUNT];
};

/* tls_watch_init - also looks at the dates for the first time. Does not suspend. */
void tls_watch_init(struct tls_watch *watch, struct skein_tls *tls, const char *module,
                    const char *port);
/* tls_watch_turn - Suspends. **Returns** whether a reload has failed for a new reason. */
bool tls_watch_turn(struct tls_watch *watch);

/* The gauges skein_tls_*_expiry_seconds of one port. They read the context at each scrape. */
struct tls_expiry_metrics {
    struct skein_tls *tls; /* borrowed; NULL: nothing is registered */
};

/* tls_expiry_metrics_add, tls_expiry_metrics_remove - both on the same shard. */
void tls_expiry_metrics_add(struct tls_expiry_metrics *metrics, struct skein_tls *tls,
                            const char *port);
void tls_expiry_metrics_remove(struct tls_expiry_metrics *metrics);

#endif
