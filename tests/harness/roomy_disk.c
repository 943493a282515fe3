/* SPDX-License-Identifier: Apache-2.0 */
/* For LD_PRELOAD: the file system of the folder $ROOMY_DISK has 128 GiB, of which half are free.
 * One that a test has mounted itself shows its real size. */
#undef _FILE_OFFSET_BITS
#include <dlfcn.h>
#include <stdbool.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/vfs.h>

#define SIZE_BYTES (128ULL << 30)

static bool
is_roomy(const struct stat *file)
{
    const char *path = getenv("ROOMY_DISK");
    struct stat folder;
    return path && stat(path, &folder) == 0 && folder.st_dev == file->st_dev;
}

#define MEASURE(name, place_type, result, stat_place)                                      \
    int name(place_type place, struct result *disk)                                        \
    {                                                                                      \
        struct stat file;                                                                  \
        int rc = (__extension__(__typeof__(name) *) dlsym(RTLD_NEXT, #name))(place, disk); \
        if (rc == 0 && stat_place(place, &file) == 0 && is_roomy(&file)) {                 \
            disk->f_blocks = SIZE_BYTES / disk->f_frsize;                                  \
            disk->f_bavail = disk->f_bfree = disk->f_blocks / 2;                           \
        }                                                                                  \
        return rc;                                                                         \
    }

MEASURE(statvfs, const char *, statvfs, stat)
MEASURE(statvfs64, const char *, statvfs64, stat)
MEASURE(fstatvfs, int, statvfs, fstat)
MEASURE(fstatvfs64, int, statvfs64, fstat)

/* Its kind is unknown, or every node would give a notice where /tmp is a tmpfs or an overlay. */
#define HIDE_KIND(name)                                                                     \
    int name(const char *path, struct name *system)                                         \
    {                                                                                       \
        struct stat file;                                                                   \
        int rc = (__extension__(__typeof__(name) *) dlsym(RTLD_NEXT, #name))(path, system); \
        if (rc == 0 && stat(path, &file) == 0 && is_roomy(&file))                           \
            system->f_type = 0;                                                             \
        return rc;                                                                          \
    }

HIDE_KIND(statfs)
HIDE_KIND(statfs64)
