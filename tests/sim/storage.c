/* SPDX-License-Identifier: Apache-2.0 */
/* The program that storage_test.c simulates. Its argument says what it does. */
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "skein/core.h"
#include "skein/file_map.h"

#define MUST(call) ((call) < 0 ? abort() : (void)0)

static void
nap(void *arg)
{
    (void)skein_sleep(SKEIN_NEVER);
}

static void
find_limits(void)
{
    int megabytes = 0, fibers = 0;
    bool yields = false;
    while (megabytes < 100 && skein_alloc(1 << 20))
        megabytes++;
    while (fibers < 100 &&
           skein_spawn(skein_shard_scope(), "nap", nap, NULL, SKEIN_STACK_SMALL) == 0)
        fibers++;
    for (int i = 0; i < 1000; i++)
        yields |= skein_should_yield();
    printf("%d MiB, %d fibers, %s\n", megabytes, fibers, yields ? "yields" : "never yields");
}

/* Only the first page is flushed. */
static void
use_map(int file)
{
    struct skein_map *map;
    MUST(skein_file_truncate(file, 8192));
    MUST(skein_map_open(&map, file, 0, 8192, SKEIN_FILE_RDWR));
    char *data = skein_map_data(map);
    data[0] = data[4096] = 1;
    MUST(skein_map_flush(map, 0, 1));
}

static void
use_temporary_files(void)
{
    for (int i = 0; i < 50; i++) {
        MUST(skein_close(skein_file_open("scratch", SKEIN_FILE_RDWR | SKEIN_FILE_CREATE, 0600)));
        MUST(skein_file_unlink("scratch", 0));
    }
}

static int
run(void *what)
{
    struct stat status;
    char byte;
    int file = skein_file_open("orders.log", SKEIN_FILE_RDWR | SKEIN_FILE_CREATE, 0600);
    MUST(skein_file_sync_directory("."));
    MUST(fstat(open("storage.so", O_RDONLY), &status)); /* a real file is no handle */
    if (strcmp(what, "limits") == 0) {
        find_limits();
    } else if (strcmp(what, "map") == 0) {
        use_map(file);
    } else if (strcmp(what, "write") == 0) {
        MUST(skein_file_pwrite(file, "12345678", 8, 100, 0));
        MUST(skein_file_rename("orders.log", "done.log"));
        (void)!skein_file_unlink("missing", 0);
    } else if (strcmp(what, "litter") == 0) {
        MUST(skein_file_pwrite(file, "12345678", 8, 100, 0));
        use_temporary_files();
        MUST(skein_file_mkdir("invoices", 0700));
        use_temporary_files();
    } else if (strcmp(what, "fstat") == 0) {
        fstat(file, &status);
    } else if (strcmp(what, "flock") == 0) {
        flock(file, LOCK_EX);
    } else if (strcmp(what, "read") == 0) {
        (void)!read(file, &byte, 1);
    } else if (strcmp(what, "mmap") == 0) {
        (void)!mmap(NULL, 1, PROT_READ, MAP_SHARED, file, 0);
    } else {
        close(file);
    }
    fflush(stdout);
    return skein_sleep(SKEIN_NEVER);
}

int
main(int argc, char **argv)
{
    struct skein_runtime_options options = SKEIN_RUNTIME_OPTIONS_INIT;
    char why[SKEIN_WHY_BYTES_MAX];
    int result;
    options.memory_bytes_max = 16 << 20;
    options.fiber_count_max = 20;
    options.helper_count = 3;
    return skein_runtime_run(&options, run, argv[1], &result, why) < 0;
}
