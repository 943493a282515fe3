/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_PLUGIN_H
#define CORE_PLUGIN_H

#include <stddef.h>

/*
 * A plug-in is a part of the library that a URL selects at run time, such as a database driver. A
 * program that never uses the plug-in must not load the third-party libraries that it depends on.
 *
 * The code refers to the plug-in's table of functions like any other symbol. In the installed
 * libraries, tools/pack-libraries makes that reference weak, so it is NULL unless the program links
 * the plug-in. The shared library libskein-NAME is then loaded on first use, and never unloaded.
 */
struct plugin {
    const char *name;          /* the NAME in libskein-NAME */
    const char *symbol;        /* the table's symbol in the installed library */
    const void *_Atomic table; /* NULL until loaded */
};

#define PLUGIN(name, table)            \
    {                                  \
        name, "skein__" #table, &table \
    }

/* plugin_load - get the table; from any thread. The first call reads files, and blocks for
 * milliseconds. Returns NULL, with the cause and the fix in @out_why, if the part is missing. */
const void *plugin_load(struct plugin *plugin, char *out_why, size_t why_bytes);

#endif
