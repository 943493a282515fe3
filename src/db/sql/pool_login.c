/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A pool's attempts to connect. Each runs in a fiber of its own for up to connect_ns_max, and a
 * caller only waits for it. Callers whose deadlines are shorter than a login would otherwise never
 * get a connection, and MySQL blocks a host that abandons too many logins.
 *
 * An attempt whose caller has left is unclaimed, and the next caller takes it over instead of
 * beginning another. So attempts and connections together never exceed conn_count_max.
 */
#include "core/failure.h"
#include "core/fiber/fiber.h"
#include "db/sql/pool.h"
#include "skein/sync.h"

/* The attempt's fiber owns this, and ends once the result is taken or no longer wanted. */
struct login {
    struct skein_list link; /* in `unclaimed`, while no caller waits */
    struct skein_db_pool *pool;
    struct skein_waitq changed;
    uint64_t hurry_ns;
    enum { LOGIN_RUNNING, LOGIN_ENDED, LOGIN_TAKEN } state;
    int rc;
    struct skein_db *db;
    struct skein_db_error error;
};

static void
attempt(struct login *login, uint64_t hurry_ns, uint64_t deadline_ns)
{
    login->rc = db_pool_connect(login->pool, &login->db, &login->error, hurry_ns, deadline_ns);
    if (login->rc == 0 || !login->db)
        return;
    skein_stream_close(&login->db->stream);
    login->db = NULL;
}

static void
run_login(void *arg)
{
    struct login *login = arg;
    const struct skein_db_pool_options *limits = &login->pool->options;
    uint64_t begun_ns = skein_now_ns(), deadline_ns = skein_deadline_in(limits->connect_ns_max);
    attempt(login, login->hurry_ns, deadline_ns);
    /* In its caller's hurry, the attempt may have passed over a slow host that is the only one that
     * works. A host gets half of the time, so a failure before then has another cause. */
    uint64_t now_ns = skein_now_ns();
    if (login->rc < 0 && login->rc != -SKEIN_EIDENTITY && !skein_cancelled() &&
        login->hurry_ns < deadline_ns && now_ns < deadline_ns &&
        now_ns + (now_ns - begun_ns) >= login->hurry_ns)
        attempt(login, 0, deadline_ns);
    login->state = LOGIN_ENDED;
    skein_wake_all(&login->changed);
    uint64_t until_ns = skein_deadline_in(limits->idle_ns_max);
    while (list_is_linked(&login->link) && login->rc == 0 &&
           skein_wait(&login->changed, until_ns) == 0)
        continue;
    skein_shield(true);
    while (!list_is_linked(&login->link) && login->state != LOGIN_TAKEN)
        (void)!skein_wait(&login->changed, SKEIN_NEVER);
    list_remove(&login->link);
    if (login->db)
        skein_stream_close(&login->db->stream);
    skein_shield(false);
    mem_free(login);
}

static int
begin(struct skein_db_pool *pool, struct login **out_login, uint64_t hurry_ns)
{
    struct login *login = mem_zalloc(sizeof(*login));
    login->pool = pool;
    login->hurry_ns = hurry_ns;
    skein_waitq_init(&login->changed);
    struct failures *paused = failure_pause();
    int rc = skein_spawn_in(fiber_home_group(pool->group), &pool->logins, "db login", run_login,
                            login, SKEIN_STACK_SMALL);
    failure_resume(paused);
    if (rc < 0)
        mem_free(login);
    else
        *out_login = login;
    return rc;
}

/* **Returns** the attempt's result, or why the caller has stopped waiting for it. */
static int
await(struct login *login, struct skein_db **out_db, uint64_t deadline_ns)
{
    struct skein_db_pool *pool = login->pool;
    int rc = 0;
    while (rc == 0 && login->state == LOGIN_RUNNING)
        rc = skein_wait(&login->changed, deadline_ns);
    if (login->state == LOGIN_RUNNING) {
        list_push_back(&pool->unclaimed, &login->link);
        db_error_set(&pool->connect_error, rc, "the pool \"%s\" is still connecting: %s",
                     pool->name, skein_error_text(rc));
        pool->connect_error.retry_safe = true;
        return rc;
    }
    if (login->rc < 0)
        pool->connect_error = login->error;
    *out_db = login->db;
    login->db = NULL;
    login->state = LOGIN_TAKEN;
    skein_wake_all(&login->changed);
    return login->rc;
}

int
db_pool_login(struct skein_db_pool *pool, struct skein_db **out_db, uint64_t deadline_ns)
{
    for (;;) {
        struct skein_list *link = list_pop_front(&pool->unclaimed);
        struct login *login = link ? LIST_ENTRY(link, struct login, link) : NULL;
        int rc = login ? 0 : begin(pool, &login, deadline_ns);
        if (rc < 0 || !login)
            return rc;
        struct skein_db *db = NULL;
        rc = await(login, &db, deadline_ns);
        /* A connection that has waited for a caller may have been outdated meanwhile. */
        if (!db || !link ||
            (db->pool_generation == pool->generation && !db_is_closed_by_server(db))) {
            *out_db = db;
            return rc;
        }
        skein_stream_close(&db->stream);
    }
}
