/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/libc/hooks.h"

#include <dlfcn.h>
#include <execinfo.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"

#define HOOK_COUNT_MAX 384

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static const struct sim_hook *sorted[HOOK_COUNT_MAX];
static size_t hook_count;
static unsigned long long seen_load_count;

static int
compare(const void *a, const void *b)
{
    return strcmp((*(const struct sim_hook *const *)a)->name,
                  (*(const struct sim_hook *const *)b)->name);
}

static void
collect_hooks(void)
{
    const struct sim_hook *const tables[] = {sim_clock_hooks, sim_entropy_hooks, sim_life_hooks,
                                             sim_escape_hooks, sim_handle_hooks};
    for (size_t i = 0; i < BASE_COUNT_OF(tables); i++) {
        for (const struct sim_hook *hook = tables[i]; hook->name; hook++) {
            skein_assert(hook_count < HOOK_COUNT_MAX);
            sorted[hook_count++] = hook;
        }
    }
    qsort(sorted, hook_count, sizeof(sorted[0]), compare);
    (void)backtrace(&(void *){NULL}, 1); /* the first call loads the unwinder */
}

/* Finds the original function @name. If an executable that is not position-independent takes a
 * function's address, dlsym returns the executable's stub for it. That stub is skipped, because it
 * would lead back to the replacement. */
static void *
find_original(const char *name)
{
    void *address = dlsym(RTLD_DEFAULT, name);
    const ElfW(Sym) *symbol = NULL;
    Dl_info info;
    if (address && dladdr1(address, &info, (void **)&symbol, RTLD_DL_SYMENT) && symbol &&
        symbol->st_shndx == SHN_UNDEF)
        return dlsym(RTLD_NEXT, name);
    return address;
}

static bool
reaches(const struct sim_hook *hook, enum sim_library_kind kind)
{
    switch (hook->reach) {
    case SIM_HOOK_USERS:
        return kind != SIM_LIBRARY_SKEIN;
    case SIM_HOOK_COPIES:
        return kind == SIM_LIBRARY_COPY;
    case SIM_HOOK_RUNTIME:
        return kind == SIM_LIBRARY_RUNTIME;
    case SIM_HOOK_SKEIN:
        return true;
    }
    skein_unreachable();
}

uintptr_t
sim_hooks_choose(enum sim_library_kind kind, const struct sim_reference *reference)
{
    const struct sim_hook *key = &(struct sim_hook){reference->name};
    const struct sim_hook **found = bsearch(&key, sorted, hook_count, sizeof(sorted[0]), compare);
    const struct sim_hook *hook = found ? *found : NULL;
    if (!hook || !*hook->original || !reaches(hook, kind))
        return reference->value;
    if (reference->kind == SIM_REFERENCE_TABLE ||
        (reference->kind == SIM_REFERENCE_DATA && reference->value == (uintptr_t)*hook->original))
        return (uintptr_t)hook->replacement;
    return reference->value;
}

static uintptr_t
choose(void *kind, const struct sim_reference *reference)
{
    return sim_hooks_choose(*(enum sim_library_kind *)kind, reference);
}

static int
watch_object(struct dl_phdr_info *info, size_t info_bytes, void *unused)
{
    enum sim_library_kind kind = sim_library_kind(info->dlpi_name);
    const struct sim_object object = {info->dlpi_addr, info->dlpi_phdr, info->dlpi_phnum};
    if (kind == SIM_LIBRARY_OTHER || kind == SIM_LIBRARY_RUNTIME || kind == SIM_LIBRARY_SKEIN)
        sim_object_rebind(&object, choose, &kind);
    return 0;
}

static int
count_loads(struct dl_phdr_info *info, size_t info_bytes, void *out_count)
{
    *(unsigned long long *)out_count = info->dlpi_adds;
    return 1;
}

void
sim_hooks_install(void)
{
    unsigned long long load_count = 0;
    pthread_mutex_lock(&lock);
    if (hook_count == 0)
        collect_hooks();
    dl_iterate_phdr(count_loads, &load_count);
    if (load_count != seen_load_count) {
        seen_load_count = load_count;
        for (size_t i = 0; i < hook_count; i++)
            if (!*sorted[i]->original)
                *sorted[i]->original = find_original(sorted[i]->name);
        /* Clear the error of a failed lookup, such as that of a C++ function in a C program. */
        (void)dlerror();
        dl_iterate_phdr(watch_object, NULL);
    }
    pthread_mutex_unlock(&lock);
}
