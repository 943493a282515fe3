/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DB_SQL_POOL_H
#define DB_SQL_POOL_H

#include "db/sql/driver.h"
#include "net/dialer.h"

/* After a login has failed quickly, one login is tried in each pause, and gives the verdict for all
 * attempts that wait. A pool of one server has no circuit breaker that could protect it. */
struct db_pacing {
    struct net_redial redial;
    uint64_t due_ns; /* of the next login; 0 while logins work */
    int failure;     /* the latest */
    uint64_t failure_count;
    struct skein_waitq ended;
};

struct skein_db_pool {
    uint64_t magic; /* base/usage.h */
    struct skein_pool *pool;
    const struct db_driver *driver;
    char *url, *name, *setup_sql;
    struct skein_db_pool_options options; /* its strings point to the copies above */
    struct skein_db_error connect_error;  /* the error of the latest failed attempt to connect */
    struct db_counts counts;
    /* The generation rises when a connection finds its server demoted. The other connections of the
     * old generation probably lead to the same server, so they are closed too. */
    uint64_t generation;
    struct db_sharing *sharing; /* the driver's; NULL unless connections are shared */
    bool wants_sharing;         /* skein_db_pool_share was called */
    struct db_pacing pacing;
};

/* One statement with its parameters, and the callback that receives its rows. */
struct db_request {
    const char *sql;
    const struct skein_db_value *params;
    size_t param_count;
    void (*on_row)(void *arg, const struct skein_db *db); /* reads db's current row; may be NULL */
    void *arg;
};

/* db_pool_connect - open a connection with the pool's settings, without adding it to the pool.
 * @hurry_ns is as in struct skein_db. After a failure, the caller closes *@out_db unless that is
 * NULL. */
int db_pool_connect(struct skein_db_pool *pool, struct skein_db **out_db,
                    struct skein_db_error *out_error, uint64_t hurry_ns,
                    uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* db_run_request, db_pool_run_request - **Return** like skein_db_pool_query. */
int64_t db_run_request(struct skein_db *db, const struct db_request *request,
                       uint64_t deadline_ns) SKEIN_MUST_CHECK;
int64_t db_pool_run_request(struct skein_db_pool *pool, const struct db_request *request,
                            struct skein_db_error *out_error,
                            uint64_t deadline_ns) SKEIN_MUST_CHECK;

#endif
