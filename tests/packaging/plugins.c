/* SPDX-License-Identifier: Apache-2.0 */
/* For parts_test.sh: opens a database URL or finds a messaging transport, and prints the outcome
 * and which of the plug-ins' libraries are loaded then. */
#include <stdio.h>
#include <string.h>

#include <skein/core.h>
#include <skein/db.h>
#include <skein/msg_transport.h>

static int
run(void *arg)
{
    if (!strchr(arg, ':')) {
        puts(skein_msg_transport_find(arg) ? "opened" : "not found");
        return 0;
    }
    struct skein_db *db;
    char why[SKEIN_WHY_BYTES_MAX];
    int rc = skein_db_open_why(&db, arg, NULL, why, skein_deadline_in(30000000000u));
    puts(rc == 0 ? "opened" : why);
    if (rc == 0)
        skein_db_close(db);
    return 0;
}

static void
print_if_loaded(const char *name)
{
    char line[4096];
    FILE *maps = fopen("/proc/self/maps", "re");
    while (maps && fgets(line, sizeof(line), maps)) {
        if (strstr(line, name)) {
            puts(name);
            break;
        }
    }
    if (maps)
        fclose(maps);
}

int
main(int argc, char **argv)
{
    struct skein_log_sink sink = skein_log_stderr(SKEIN_LOG_ERROR);
    struct skein_runtime_options options = {.shard_count = 1};
    char why[SKEIN_WHY_BYTES_MAX];
    int result;
    skein_log_set_sink(&sink);
    if (argc != 2 || skein_runtime_run(&options, run, argv[1], &result, why) < 0)
        return 2;
    const char *names[] = {"libpq", "libmariadb", "libsqlite3", "libskein-web"};
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++)
        print_if_loaded(names[i]);
    return result;
}
