/* SPDX-License-Identifier: Apache-2.0 */
/* Runs the real LMDB on a simulated disk. A transaction takes no simulated time, like all work of
 * helper threads in the simulator. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "core/backend.h"
#include "core/stand_in.h"
#include "skein/file.h"
#include "table/lmdb/lmdb_int.h"

/* The map is small, because the tables of all simulated nodes share this process's address
 * space. */
#define MAP_BYTES ((size_t)1 << 30)

/* Opens @env on the simulator's @file through a temporary directory. LMDB needs a real directory,
 * but only while it opens its files. */
static int
open_on(MDB_env *env, int file, unsigned flags)
{
    const char *parent = getenv("TMPDIR");
    char dir[256], data[300], lock[300], target[64];
    snprintf(dir, sizeof dir, "%.200s/skein-sim-XXXXXX", parent && parent[0] ? parent : "/tmp");
    if (!mkdtemp(dir))
        return errno;
    snprintf(data, sizeof data, "%s/data.mdb", dir);
    snprintf(lock, sizeof lock, "%s/lock.mdb", dir);
    snprintf(target, sizeof target, "/proc/self/fd/%d", file);
    int rc = symlink(target, data) < 0 ? errno : mdb_env_set_mapsize(env, MAP_BYTES);
    if (rc == 0)
        rc = mdb_env_open(env, dir, flags | MDB_NOSYNC, 0600);
    unlink(data);
    unlink(lock);
    rmdir(dir);
    return rc;
}

/* Frees LMDB's resources after a simulated crash, which frees only the node's own memory. */
static void
abandon(void *arg)
{
    struct lmdb_table *table = arg;
    list_for_each (link, &table->views)
        mdb_txn_abort(LIST_ENTRY(link, struct lmdb_view, link)->txn);
    mdb_env_close(table->env);
}

int
lmdb_open_simulated(struct lmdb_table *table, unsigned flags)
{
    char path[512];
    snprintf(path, sizeof path, "%.500s/data.mdb", table->dir);
    int file = table->simulator->ops->file_acquire(table->simulator, path, abandon, table);
    if (file < 0)
        return -file;
    struct stand_in *left = stand_in_leave();
    int rc = open_on(table->env, file, flags);
    stand_in_return(left);
    /* Abort the simulator instead of failing the node, which would look like a bug in the simulated
     * program. */
    if (rc != 0) {
        fprintf(stderr, "cannot open LMDB in $TMPDIR or /tmp: %s\n", mdb_strerror(rc));
        base_die(__FILE__, __LINE__, "the simulator cannot open an LMDB environment");
    }
    return 0;
}

/* LMDB's own writes bypass the simulated disk, so one page in a file beside it stands for them. */
int
lmdb_meet_simulated_disk(const struct lmdb_table *table)
{
    static const uint8_t page[4096];
    char path[512];
    if (!stand_in)
        return 0;
    snprintf(path, sizeof path, "%.500s/lock.mdb", table->dir);
    int file = skein_file_open(path, SKEIN_FILE_RDWR | SKEIN_FILE_CREATE | SKEIN_FILE_TRUNC, 0600);
    if (file < 0)
        return file;
    int rc = skein_file_pwrite(file, page, sizeof page, 0, 0);
    if (rc == 0)
        rc = skein_file_sync(file, 0);
    skein_close(file);
    return rc;
}
