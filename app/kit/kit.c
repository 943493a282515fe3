/* SPDX-License-Identifier: Apache-2.0 */
#include "app/kit/kit.h"

#include <errno.h>
#include <signal.h>
#include <stdarg.h>
#include <string.h>
#include <sys/resource.h>

#include "app/world.h"
#include "base/mem.h"
#include "skein/fiber.h"
#include "skein/process.h"

int
kit_parse_list(const struct flags_row *row, const char *text, void *field,
               char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct kit_list *list = field;
    if (!*text || list->count == KIT_LIST_COUNT_MAX) {
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "one of at most %d non-empty values",
                 KIT_LIST_COUNT_MAX);
        return -SKEIN_EINVALID;
    }
    list->items[list->count++] = text;
    return 0;
}

int
kit_fail(const char *command, int status, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    fprintf(stderr, "skein %s: ", command);
    vfprintf(stderr, format, args);
    fputc('\n', stderr);
    va_end(args);
    return status;
}

struct job {
    int (*main_fn)(void *arg);
    void *arg;
    struct skein_signals *signals;
    struct skein_task task;
};

static void
cancel_on_signal(void *arg)
{
    struct job *job = arg;
    struct skein_signal signal;
    if (skein_signals_next(job->signals, &signal, SKEIN_NEVER) == 0)
        skein_task_cancel(&job->task);
}

static int
run_job(void *arg)
{
    struct job *job = arg;
    struct skein_scope scope;
    int status = 1;
    skein_scope_init(&scope);
    if (skein_task_spawn(&job->task, &scope, "main", job->main_fn, job->arg, SKEIN_STACK_LARGE) <
            0 ||
        skein_spawn(&scope, "signals", cancel_on_signal, job, SKEIN_STACK_SMALL) < 0 ||
        skein_task_join(&job->task, SKEIN_NEVER, &status) < 0)
        mem_exhausted("a fiber");
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    return status;
}

int
kit_run(const char *command, int (*main_fn)(void *arg), void *arg)
{
    struct job job = {main_fn, arg};
    struct rlimit files;
    if (getrlimit(RLIMIT_NOFILE, &files) == 0)
        setrlimit(RLIMIT_NOFILE, &(struct rlimit){files.rlim_max, files.rlim_max});
    int rc = skein_signals_open(&job.signals, (int[]){SIGINT, SIGTERM}, 2);
    if (rc < 0)
        return kit_fail(command, 1, "cannot catch signals: %s", skein_error_text(rc));
    int status = world_run(command, run_job, &job);
    skein_signals_close(job.signals);
    return status;
}

bool
kit_can_write(const char *command, const char *path)
{
    FILE *file = path ? fopen(path, "ae") : NULL;
    if (file)
        fclose(file);
    else if (path)
        kit_fail(command, 0, "%s: %s; name a file that can be written", path, strerror(errno));
    return file || !path;
}

int
kit_apply_links(const char *command, struct skein_netem *netem, const struct kit_list *links)
{
    char why[SKEIN_WHY_BYTES_MAX];
    for (size_t i = 0; i < links->count; i++)
        if (skein_netem_apply(netem, links->items[i], why) < 0)
            return kit_fail(command, FLAGS_EXIT_USAGE, "--link: %s", why);
    return 0;
}
