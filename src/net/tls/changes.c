/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Skips a reload when the kernel vouches that no file has changed. That needs both of these:
 *
 *  - A reload that began after the watch was opened has found the files to hold the credentials
 *    that are still in use. A reload that fails confirms nothing, so it is repeated each time.
 *  - The watch has not fired.
 *
 * Without a watch, every call reloads.
 */
#include "net/tls/changes.h"

#include "base/mem.h"
#include "base/units.h"
#include "core/backend/path_watch.h"
#include "core/io/work.h"
#include "net/tls/context.h"
#include "net/tls/steady.h"
#include "skein/shard.h"

/* Fewer files are cheap to examine, and a user may have only 128 instances of inotify. */
#define WATCHED_COUNT_MIN 16
/* How often the files are examined all the same, because a write through a mapping is no event.
 * A watch that could not be opened is also tried again after this time. */
#define RECHECK_NS (300 * SECOND_NS)

static bool
is_worth_watching(const struct skein_tls *tls)
{
    size_t count = 0;
    for (size_t i = 0; i < tls->source_count && count < WATCHED_COUNT_MIN; i++)
        count += tls->sources[i].path != NULL;
    return count == WATCHED_COUNT_MIN && !tls_is_simulated();
}

static int64_t
open_watch(void *arg)
{
    struct skein_tls *tls = arg;
    const char **paths = mem_alloc(tls->source_count * sizeof(*paths));
    for (size_t i = 0; i < tls->source_count; i++)
        paths[i] = tls->sources[i].path;
    tls->changes.watch = path_watch_open(paths, tls->source_count);
    mem_free(paths);
    return 0;
}

static int64_t
close_watch(void *arg)
{
    struct tls_changes *changes = arg;
    path_watch_close(changes->watch);
    changes->watch = NULL;
    return 0;
}

static int
reload_unless_quiet(struct skein_tls *tls, struct skein_tls_error *error)
{
    struct tls_changes *changes = &tls->changes;
    uint64_t now_ns = skein_now_ns(), generation = tls->generation;
    bool has_fired = changes->watch && path_watch_has_fired(changes->watch);
    bool is_due = now_ns >= changes->recheck_ns;
    if (changes->watch && !has_fired && !is_due && changes->confirmed_generation == generation) {
        tls_error_set(error, SKEIN_TLS_OK, "%s", "");
        return 0;
    }
    if (is_due)
        changes->recheck_ns = now_ns + RECHECK_NS;
    if (is_due && !changes->watch)
        (void)work_own(open_watch, tls);
    int rc = skein_tls_reload(tls, error);
    changes->confirmed_generation = rc == 0 ? generation : UINT64_MAX;
    /* The next call opens a new watch, so that this does not delay the new certificate. */
    if (has_fired)
        (void)work_own(close_watch, changes);
    if (has_fired || rc > 0)
        changes->recheck_ns = 0;
    return rc;
}

int
tls_reload_changes(struct skein_tls *tls, struct skein_tls_error *out_error)
{
    if (!is_worth_watching(tls) || atomic_exchange(&tls->changes.is_in_use, true))
        return skein_tls_reload(tls, out_error);
    int rc = reload_unless_quiet(tls, out_error);
    tls->changes.is_in_use = false;
    return rc;
}

void
tls_expect_changes(struct skein_tls *tls)
{
    tls->generation++;
}
