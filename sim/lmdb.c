/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The real LMDB under simulated nodes. Its data file is a file in memory that belongs to the inode
 * of "data.mdb" on the simulated disk, so it is renamed, deleted and wiped with its directory. A
 * transaction happens at one instant, like all work of helper threads, and no fault touches it.
 */
#include "sim/lmdb_files.h"

#include <errno.h>
#include <lmdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "sim/cluster.h"
#include "skein/file.h"
#include "store/lmdb/lmdb_table.h"

/* All the nodes' tables share this process's address space. */
#define MAP_BYTES ((size_t)1 << 30)

struct environment {
    MDB_env *env;
    const struct sim_host *host;
    uint64_t boot;
};

struct sim_lmdb {
    struct store_lmdb_files files;
    struct sim_world *world;
    struct environment *open;
    size_t count, capacity;
};

static void
close_at(struct sim_lmdb *lmdb, size_t at)
{
    mdb_env_close(lmdb->open[at].env);
    lmdb->open[at] = lmdb->open[--lmdb->count];
}

/* A process that crashes closes nothing. */
static void
close_abandoned(struct sim_lmdb *lmdb)
{
    for (size_t i = lmdb->count; i-- > 0;)
        if (lmdb->open[i].host->state != SIM_HOST_UP ||
            lmdb->open[i].host->boot != lmdb->open[i].boot)
            close_at(lmdb, i);
}

/* LMDB wants a real directory, but only while it opens its files. */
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

static int
open_env(struct store_lmdb_files *files, MDB_env *env, const char *dir, unsigned flags)
{
    struct sim_lmdb *lmdb = BASE_CONTAINER_OF(files, struct sim_lmdb, files);
    struct mem_arena *arena = mem_arena_set_current(NULL);
    struct sim_host **host = lmdb->world->hosts;
    struct sim_inode *inode;
    char path[512];
    skein_assert(arena != NULL);
    while ((*host)->arena != arena)
        host++;
    close_abandoned(lmdb);
    snprintf(path, sizeof path, "%.500s/data.mdb", dir);
    int rc = -sim_disk_lookup((*host)->disk, path, SKEIN_FILE_RDWR | SKEIN_FILE_CREATE, &inode);
    if (rc == 0) {
        int file = sim_inode_memory_file(inode);
        int failure = file < 0 ? -file : open_on(env, file, flags);
        /* As a node's failure, this would look like a bug of the store. */
        if (failure) {
            fprintf(stderr, "cannot open LMDB in $TMPDIR or /tmp: %s\n", mdb_strerror(failure));
            base_die(__FILE__, __LINE__, "the simulator cannot open an LMDB environment");
        }
        sim_disk_release((*host)->disk, inode, false);
        mem_grow(&lmdb->open, &lmdb->capacity, lmdb->count, sizeof lmdb->open[0]);
        lmdb->open[lmdb->count++] = (struct environment){env, *host, (*host)->boot};
    }
    mem_arena_set_current(arena);
    return rc;
}

static void
close_env(struct store_lmdb_files *files, MDB_env *env)
{
    struct sim_lmdb *lmdb = BASE_CONTAINER_OF(files, struct sim_lmdb, files);
    size_t at = 0;
    while (at < lmdb->count && lmdb->open[at].env != env)
        at++;
    if (at < lmdb->count)
        close_at(lmdb, at);
    else
        mdb_env_close(env);
}

struct sim_lmdb *
sim_lmdb_attach(struct sim_world *world)
{
    struct sim_lmdb *lmdb = mem_alloc(sizeof *lmdb);
    *lmdb = (struct sim_lmdb){.files = {open_env, close_env}, .world = world};
    store_lmdb_use_files(&lmdb->files);
    return lmdb;
}

void
sim_lmdb_detach(struct sim_lmdb *lmdb)
{
    store_lmdb_use_files(NULL);
    while (lmdb->count > 0)
        close_at(lmdb, 0);
    mem_free(lmdb->open);
    mem_free(lmdb);
}

void
sim_lmdb_open(struct sim_cluster *cluster)
{
    cluster->lmdb = sim_lmdb_attach(&cluster->world);
}

void
sim_lmdb_close(struct sim_cluster *cluster)
{
    sim_lmdb_detach(cluster->lmdb);
    cluster->lmdb = NULL;
}
