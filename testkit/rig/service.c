/* SPDX-License-Identifier: Apache-2.0 */
/* Starting and stopping services. */
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <string.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/usage.h"
#include "testkit/rig/rig.h"
#include "testkit/system.h"

#define POLL_NS (5 * MS_NS)

struct texts {
    char **items;
    size_t count, capacity;
};

/* Takes @text. The list always ends with NULL. */
static void
texts_add(struct texts *texts, char *text)
{
    mem_grow(&texts->items, &texts->capacity, texts->count + 1, sizeof(char *));
    texts->items[texts->count++] = text;
    texts->items[texts->count] = NULL;
}

static void
texts_deinit(struct texts *texts)
{
    for (size_t i = 0; i < texts->count; i++)
        mem_free(texts->items[i]);
    mem_free(texts->items);
}

static struct texts
make_environment(struct skein_rig *rig, const struct service *service)
{
    struct texts env = {0};
    for (char **entry = environ; *entry; entry++) {
        const char *const *own = service->options.env;
        while (*own && strncmp(*own, *entry, strcspn(*entry, "=") + 1) != 0)
            own++;
        if (!*own)
            texts_add(&env, mem_strdup(*entry));
    }
    for (const char *const *own = service->options.env; *own; own++)
        texts_add(&env, rig_expand(rig, service, *own, true));
    texts_add(&env, mem_strdup(rig->folder.token));
    return env;
}

static int
launch(struct skein_rig *rig, struct service *service)
{
    const struct skein_rig_service *options = &service->options;
    struct texts argv = {0}, env = make_environment(rig, service);
    for (const char *const *word = options->argv; *word; word++)
        texts_add(&argv, rig_expand(rig, service, *word, true));
    struct keeper_plan plan = {argv.items, env.items, -1, -1, service->mount_namespace};
    if (options->host)
        plan.net_namespace = skein_netem_namespace(rig->options.netem, options->host);
    int rc = 0;
    if (!options->foreground) {
        plan.output = open(service->log, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
        rc = plan.output < 0 ? -errno : 0;
        service->log_offset = rc < 0 ? 0 : lseek(plan.output, 0, SEEK_END);
    }
    rc = rc < 0 ? rc : keeper_start(&service->keeper, &plan);
    if (rc < 0)
        snprintf(rig->why, WHY_BYTES, "%s: cannot run %.120s: %s", options->name, options->argv[0],
                 strerror(-rc));
    service->expected = rc == 0;
    service->ready = false;
    service->started_ns = system_now_ns();
    system_close(&plan.output);
    texts_deinit(&argv);
    texts_deinit(&env);
    return rc;
}

bool
rig_is_running(struct service *service)
{
    int status = service->keeper.pid ? keeper_poll(&service->keeper) : -1;
    if (status >= 0) {
        service->status = status;
        keeper_stop(&service->keeper);
    }
    return service->keeper.pid != 0;
}

/* Returns @code. */
static int
explain(struct skein_rig *rig, const struct service *service, int code)
{
    size_t count;
    char *text = rig_read_log(service, service->log_offset, 4096, &count), what[48];
    while (count > 0 && (text[count - 1] == '\n' || text[count - 1] == '\r'))
        text[--count] = '\0';
    const char *newline = memrchr(text, '\n', count);
    if (code == -SKEIN_ETIMEDOUT)
        snprintf(what, sizeof(what), "was not ready in time");
    else
        snprintf(what, sizeof(what), "ended with status %d", service->status);
    snprintf(rig->why, WHY_BYTES, "%.63s %s%s%.120s", service->options.name, what,
             count > 0 ? "; it last wrote: " : "", newline ? newline + 1 : text);
    mem_free(text);
    return code;
}

/* The next name in a list of dependencies; NULL at its end, or with *@rc for an unknown one. */
static struct service *
next_dependency(struct skein_rig *rig, const char **list, int *rc)
{
    char name[80];
    if (!*list || !*(*list += strspn(*list, ", ")))
        return NULL;
    size_t count = strcspn(*list, ", ");
    snprintf(name, sizeof(name), "%.*s", (int)(count < 64 ? count : 64), *list);
    *list += count;
    struct service *service = rig_find(rig, name);
    *rc = service ? *rc : -SKEIN_ENOTFOUND;
    return service;
}

/* Marks @service and what it depends on. @path has a bit for each service that waits for it. */
static int
want(struct skein_rig *rig, struct service *service, uint64_t path)
{
    uint64_t bit = UINT64_C(1) << (service - rig->services);
    if (path & bit)
        return FAIL_WITH(-ELOOP, rig->why, "%s depends on itself", service->options.name);
    const char *list = service->wanted ? NULL : service->options.after;
    int rc = 0;
    for (struct service *other; rc == 0 && (other = next_dependency(rig, &list, &rc));)
        rc = want(rig, other, path | bit);
    service->wanted = true;
    if (!rig_is_running(service))
        service->expected = service->ready = false;
    return rc;
}

/* Takes a wanted service one step toward being ready. */
static int
advance(struct skein_rig *rig, struct service *service)
{
    int rc = 0;
    if (!service->expected) {
        const char *list = service->options.after;
        for (struct service *other; (other = next_dependency(rig, &list, &rc));)
            if (!other->ready)
                return 0;
        if ((rc = launch(rig, service)) < 0)
            return rc;
    }
    /* It is looked at first, because a short job may be both ready and over. */
    bool running = rig_is_running(service);
    if ((running || service->options.ready != SKEIN_RIG_READY_PORT) && rig_is_ready(rig, service))
        service->ready = true;
    else if (!running)
        return explain(rig, service, -ECHILD);
    else if (system_now_ns() - service->started_ns > rig->options.timeout_ns)
        return explain(rig, service, -SKEIN_ETIMEDOUT);
    return 0;
}

int
rig_start_some(struct skein_rig *rig, uint64_t chosen)
{
    int rc = 0;
    for (size_t i = 0; i < rig->service_count; i++)
        rig->services[i].wanted = false;
    for (size_t i = 0; rc == 0 && i < rig->service_count; i++)
        rc = chosen >> i & 1 ? want(rig, &rig->services[i], 0) : 0;
    while (rc == 0) {
        bool all_ready = true;
        for (struct service *s = rig->services; rc == 0 && s < rig->services + rig->service_count;
             s++) {
            rc = s->wanted && !s->ready ? advance(rig, s) : 0;
            all_ready = all_ready && (!s->wanted || s->ready);
        }
        if (rc < 0 || all_ready)
            break;
        if ((rc = system_sleep(POLL_NS)) < 0)
            snprintf(rig->why, WHY_BYTES, "cancelled");
    }
    return rc;
}

int
skein_rig_start(struct skein_rig *rig, const char *name)
{
    OBJECT_CHECK(rig);
    const struct service *service = name ? rig_find(rig, name) : NULL;
    if (name && !service)
        return -SKEIN_ENOTFOUND;
    return rig_start_some(rig, service ? UINT64_C(1) << (service - rig->services) : UINT64_MAX);
}

int
skein_rig_signal(struct skein_rig *rig, const char *name, int signal)
{
    OBJECT_CHECK(rig);
    struct service *service = rig_find(rig, name);
    if (!service)
        return -SKEIN_ENOTFOUND;
    pid_t pid = rig_is_running(service) ? service->keeper.pid : 0;
    if (pid == 0 || kill(service->options.foreground ? pid : -pid, signal) < 0)
        return FAIL_WITH(-ESRCH, rig->why, "%s is not running", name);
    if (!service->options.foreground && (signal == SIGSTOP || signal == SIGCONT))
        keeper_signal_all(&service->keeper, signal);
    return 0;
}

int
skein_rig_kill(struct skein_rig *rig, const char *name)
{
    OBJECT_CHECK(rig);
    struct service *service = rig_find(rig, name);
    if (!service)
        return -SKEIN_ENOTFOUND;
    if (rig_is_running(service)) {
        skein_rig_signal(rig, name, SIGKILL); /* all of the group at one instant */
        service->status = 128 + SIGKILL;
    }
    if (service->keeper.pid)
        keeper_stop(&service->keeper);
    service->expected = false;
    return 0;
}

pid_t
skein_rig_pid(struct skein_rig *rig, const char *name)
{
    OBJECT_CHECK(rig);
    struct service *service = rig_find(rig, name);
    return service && rig_is_running(service) ? service->keeper.pid : 0;
}

int
skein_rig_wait(struct skein_rig *rig, const char *name, uint64_t timeout_ns)
{
    OBJECT_CHECK(rig);
    struct service *service = rig_find(rig, name);
    if (!service)
        return -SKEIN_ENOTFOUND;
    for (uint64_t begun_ns = system_now_ns(); rig_is_running(service);) {
        int rc =
            system_now_ns() - begun_ns >= timeout_ns ? -SKEIN_ETIMEDOUT : system_sleep(POLL_NS);
        if (rc < 0)
            return FAIL_WITH(rc, rig->why, "%s still runs", name);
    }
    service->expected = false;
    return service->status;
}

static int
stop(struct skein_rig *rig, struct service *service)
{
    const char *name = service->options.name;
    if (!service->expected)
        return 0;
    skein_rig_signal(rig, name, SIGTERM);
    skein_rig_signal(rig, name, SIGCONT);
    if (skein_rig_wait(rig, name, rig->options.timeout_ns) < 0)
        skein_rig_kill(rig, name);
    if (service->status == 0 || service->status == 128 + SIGTERM)
        return 0;
    return explain(rig, service, -ECHILD);
}

int
skein_rig_stop(struct skein_rig *rig, const char *name)
{
    OBJECT_CHECK(rig);
    if (name) {
        struct service *service = rig_find(rig, name);
        return service ? stop(rig, service) : -SKEIN_ENOTFOUND;
    }
    char why[WHY_BYTES];
    int rc = 0;
    for (;;) {
        struct service *last = NULL;
        for (struct service *s = rig->services; s < rig->services + rig->service_count; s++)
            if (s->expected && (!last || s->started_ns > last->started_ns))
                last = s;
        if (!last)
            return rc < 0 ? FAIL_WITH(rc, rig->why, "%s", why) : 0;
        if (stop(rig, last) < 0 && rc == 0)
            rc = FAIL_WITH(-ECHILD, why, "%s", rig->why);
    }
}

int
skein_rig_check(struct skein_rig *rig)
{
    OBJECT_CHECK(rig);
    for (struct service *s = rig->services; s < rig->services + rig->service_count; s++)
        if (s->expected && !(s->faults & RIG_FATAL_FAULTS) && !rig_is_running(s))
            return explain(rig, s, -ECHILD);
    return 0;
}

int
skein_rig_wipe(struct skein_rig *rig, const char *name)
{
    OBJECT_CHECK(rig);
    struct service *service = rig_find(rig, name);
    if (!service)
        return -SKEIN_ENOTFOUND;
    int rc = rig_is_running(service) ? -SKEIN_EBUSY : rig_folder_empty(service->own_dir);
    return rc < 0 ? FAIL_WITH(rc, rig->why, "cannot wipe %s: %s", name, skein_error_text(rc)) : 0;
}
