/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A shard inside a libuv loop, on the loop's thread. A libuv timer starts three fibers, which each
 * sleep and use a helper thread while the loop goes on.
 *
 *     cc guest.c $(pkg-config --cflags --libs skein libuv)
 */
#include <stdio.h>
#include <uv.h>

#include <skein/core.h>

#define JOB_COUNT 3

static struct skein_shard *shard;
static uv_poll_t readable;
static uv_timer_t due, ticker;
static struct skein_waitq job_done;
static int started_count, done_count;

/* ---- the fibers ---- */

static int64_t
blocking_work(void *arg)
{
    uv_sleep(20);
    return 0;
}

static void
job(void *arg)
{
    (void)skein_sleep(skein_deadline_in(10 * SKEIN_MS));
    (void)skein_work(blocking_work, NULL);
    printf("job %d is done\n", ++done_count);
    skein_wake_all(&job_done);
}

/* The shard lives until this function returns. */
static int
shard_main(void *arg)
{
    int rc = 0;
    while (rc == 0 && done_count < JOB_COUNT)
        rc = skein_wait(&job_done, SKEIN_NEVER);
    return rc;
}

/* ---- the loop: a turn whenever the descriptor is readable or the shard's next timer is due ----
 */

static void
turn(uv_timer_t *timer)
{
    int result;
    uint64_t next_ns = skein_shard_turn(shard), now_ns = uv_hrtime();
    if (skein_shard_finished(shard, &result)) {
        uv_close((uv_handle_t *)&readable, NULL);
        uv_close((uv_handle_t *)&due, NULL);
    } else if (next_ns == SKEIN_NEVER) {
        uv_timer_stop(&due);
    } else {
        /* Never 0: before libuv 1.45, such a timer runs again without the loop polling. */
        uv_update_time(due.loop);
        uv_timer_start(&due, turn, (next_ns > now_ns ? next_ns - now_ns : 0) / SKEIN_MS + 1, 0);
    }
}

static void
on_readable(uv_poll_t *poll, int status, int events)
{
    turn(&due);
}

static void
on_tick(uv_timer_t *timer)
{
    if (skein_shard_spawn(shard, "job", job, NULL) < 0 || ++started_count == JOB_COUNT)
        uv_close((uv_handle_t *)timer, NULL);
}

int
main(void)
{
    struct skein_shard_options options = SKEIN_SHARD_OPTIONS_INIT;
    options.stacks = skein_stack_pool_open();
    struct skein_backend_choice choice;
    int rc = skein_backend_open(&options.backend, NULL, &choice);
    if (rc == 0)
        rc = skein_shard_open(&shard, &options);
    int fd = rc < 0 ? rc : skein_shard_descriptor(shard);
    if (fd < 0) {
        fprintf(stderr, "no shard: %s\n", skein_error_text(fd));
        return 1;
    }
    skein_waitq_init(&job_done);
    skein_shard_start(shard, shard_main, NULL);

    uv_loop_t *loop = uv_default_loop();
    uv_poll_init(loop, &readable, fd);
    uv_poll_start(&readable, UV_READABLE, on_readable);
    uv_timer_init(loop, &due);
    uv_timer_start(&due, turn, 0, 0);
    uv_timer_init(loop, &ticker);
    uv_timer_start(&ticker, on_tick, 5, 5);
    uv_run(loop, UV_RUN_DEFAULT);
    uv_loop_close(loop);

    skein_shard_close(shard);
    skein_backend_close(options.backend);
    skein_stack_pool_close(options.stacks);
    return done_count == JOB_COUNT ? 0 : 1;
}
