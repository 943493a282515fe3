/* SPDX-License-Identifier: Apache-2.0 */
#include "skein/health.h"

#include <string.h>

#include "base/callback.h"
#include "base/mem.h"
#include "base/usage.h"

#define NAME_BYTES 64

struct check {
    char name[NAME_BYTES];
    enum skein_health_probe probe;
    skein_health_check_fn *run;
    void *arg;
};

struct skein_health {
    uint64_t magic; /* detects misuse; see base/usage.h */
    size_t count;
    struct check checks[SKEIN_HEALTH_CHECKS_MAX];
};

struct skein_health *
skein_health_open(void)
{
    struct skein_health *health = mem_zalloc(sizeof(*health));
    OBJECT_OPEN(health);
    return health;
}

void
skein_health_close(struct skein_health *health)
{
    OBJECT_CHECK_OR_NULL(health);
    if (!health)
        return;
    OBJECT_CLOSE(health);
    mem_free(health);
}

static size_t
find(const struct skein_health *health, const char *name)
{
    size_t i = 0;
    while (i < health->count && strcmp(health->checks[i].name, name) != 0)
        i++;
    return i;
}

int
skein_health_add(struct skein_health *health, const char *name, enum skein_health_probe probe,
                 skein_health_check_fn *check, void *arg)
{
    OBJECT_CHECK(health);
    size_t bytes =
        strspn(name, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.");
    if (bytes == 0 || bytes >= NAME_BYTES || name[bytes] || !check)
        return -SKEIN_EINVALID;
    if (find(health, name) < health->count)
        return -SKEIN_EEXIST;
    if (health->count == SKEIN_HEALTH_CHECKS_MAX)
        return -SKEIN_ETOOBIG;
    struct check *added = &health->checks[health->count++];
    *added = (struct check){.probe = probe, .run = check, .arg = arg};
    memcpy(added->name, name, bytes);
    return 0;
}

void
skein_health_remove(struct skein_health *health, const char *name)
{
    OBJECT_CHECK(health);
    size_t i = find(health, name);
    if (i == health->count)
        return;
    health->count--;
    memmove(&health->checks[i], &health->checks[i + 1], (health->count - i) * sizeof(struct check));
}

bool
skein_health_run(const struct skein_health *health, enum skein_health_probe probe,
                 void (*visit)(void *owner, const struct skein_health_result *result), void *owner)
{
    OBJECT_CHECK(health);
    bool passed = true;
    for (size_t i = 0; i < health->count; i++) {
        const struct check *check = &health->checks[i];
        char detail[256] = "";
        if (check->probe > probe)
            continue;
        int status = CALLBACK(check->run(check->arg, detail));
        detail[sizeof(detail) - 1] = '\0';
        struct skein_health_result result = {check->name, check->probe, status,
                                             status < 0 && !detail[0] ? skein_error_text(status)
                                                                      : detail};
        passed = passed && status >= 0;
        if (visit)
            CALLBACK(visit(owner, &result));
    }
    return passed;
}
