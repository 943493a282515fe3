/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/admin/health/health.h"

#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#ifdef __linux__

#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <sys/vfs.h>
#include <unistd.h>

/* From statfs(2). */
#define TYPE_TMPFS 0x01021994u
#define TYPE_RAMFS 0x858458f6u
#define TYPE_OVERLAY 0x794c7630u

#define IN_MEMORY(place)                                                             \
    {                                                                                \
        "the data directory is on " place ", so a reboot or a power loss erases it", \
            "put the data directory on a disk"                                       \
    }

static const struct storage_risk tmpfs = IN_MEMORY("tmpfs");
static const struct storage_risk ramfs = IN_MEMORY("ramfs");
static const struct storage_risk ram_disk = IN_MEMORY("a RAM disk");
static const struct storage_risk overlay = {
    "the data directory is on overlayfs, so it is erased with its container",
    "put the data directory on a volume"};
static const struct storage_risk no_barriers = {
    "the data directory is mounted with nobarrier, so a power loss can erase acknowledged writes",
    "mount it without that option, unless the disk's cache survives a power loss"};

static bool
is_ram_disk(const char *device)
{
    char path[64], target[256] = "";
    snprintf(path, sizeof path, "/sys/dev/block/%s", device);
    return readlink(path, target, sizeof target - 1) > 0 &&
           (strstr(target, "/virtual/block/zram") || strstr(target, "/virtual/block/ram"));
}

/* A mount's line has its device in the third field, and the file system's options in the last. */
static bool
lacks_barriers(const char *device)
{
    char line[4096], field[24];
    bool lacks = false;
    FILE *mounts = fopen("/proc/self/mountinfo", "re");
    if (!mounts)
        return false;
    while (!lacks && fgets(line, sizeof line, mounts)) {
        const char *options = strrchr(line, ' ');
        lacks = options && strstr(options, "nobarrier") &&
                sscanf(line, "%*s %*s %23s", field) == 1 && strcmp(field, device) == 0;
    }
    fclose(mounts);
    return lacks;
}

const struct storage_risk *
storage_risk_find(const char *data_dir)
{
    struct statfs system;
    struct stat directory;
    char device[24];
    if (statfs(data_dir, &system) < 0 || stat(data_dir, &directory) < 0)
        return NULL;
    if ((uint32_t)system.f_type == TYPE_TMPFS)
        return &tmpfs;
    if ((uint32_t)system.f_type == TYPE_RAMFS)
        return &ramfs;
    if ((uint32_t)system.f_type == TYPE_OVERLAY)
        return &overlay;
    snprintf(device, sizeof device, "%u:%u", major(directory.st_dev), minor(directory.st_dev));
    if (is_ram_disk(device))
        return &ram_disk;
    return lacks_barriers(device) ? &no_barriers : NULL;
}

#else

const struct storage_risk *
storage_risk_find(const char *data_dir)
{
    return NULL;
}

#endif
