/* SPDX-License-Identifier: Apache-2.0 */
#include "core/process/plugin.h"

#include <dlfcn.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define OWN_STEM "/libskein-core"

/*
 * The path of the shared library that contains this code. It is empty in a static program, which
 * must not load plug-ins, because they would bring in a second copy of the runtime.
 */
static char own_path[PATH_MAX];

/*
 * Resolves the path at load time, because the loader's path may be relative and the program may
 * change its working directory.
 */
__attribute__((constructor)) static void
find_own_path(void)
{
    Dl_info info;
    if (!dladdr(own_path, &info) || !info.dli_fname || !strstr(info.dli_fname, OWN_STEM ".so") ||
        !realpath(info.dli_fname, own_path))
        own_path[0] = '\0';
}

const void *
plugin_load(struct plugin *plugin, char *out_why, size_t why_bytes)
{
    const void *table = plugin->table;
    if (table)
        return table;
    const char *file = strrchr(own_path, '/');
    if (!file || strncmp(file, OWN_STEM, strlen(OWN_STEM)) != 0) {
        snprintf(out_why, why_bytes,
                 "this program is linked statically without the part skein-%s; add that part",
                 plugin->name);
        return NULL;
    }
    /* Use the directory and the version suffix of the core library, so that the plug-in comes from
     * the same installation.
     */
    char path[PATH_MAX + 64];
    snprintf(path, sizeof(path), "%.*s/libskein-%s%s", (int)(file - own_path), own_path,
             plugin->name, file + strlen(OWN_STEM));
    void *library = dlopen(path, RTLD_NOW | RTLD_LOCAL);
    table = library ? dlsym(library, plugin->symbol) : NULL;
    if (table)
        plugin->table = table;
    else
        snprintf(out_why, why_bytes, "install libskein-%s: %s", plugin->name, dlerror());
    return table;
}
