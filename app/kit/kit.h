/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_KIT_H
#define APP_KIT_H

#include <stdio.h>

#include "app/flags.h"
#include "base/units.h"
#include "skein/test/netem.h"

/* What `skein bench`, `skein netem` and `skein chaos` share. */

#define KIT_LIST_COUNT_MAX 64

/* A row whose variable has the command's name in it, as SKEIN_BENCH_RATE has. */
#define KIT_ROW(command, type, flag, value_name, parser, member, text, ...)                        \
    {                                                                                              \
        .name = flag, .value = value_name, .help = text, .parse = parser, .env = command "-" flag, \
        FLAGS_FIELD(type, member), __VA_ARGS__                                                     \
    }

/* The values of a flag that may be repeated. */
struct kit_list {
    const char *items[KIT_LIST_COUNT_MAX];
    size_t count;
};
flags_parse_fn kit_parse_list;

/* kit_fail - print "skein COMMAND: ..." to standard error, and return @status. */
int kit_fail(const char *command, int status, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/* kit_run - like world_run, but SIGINT and SIGTERM cancel @main_fn. */
int kit_run(const char *command, int (*main_fn)(void *arg), void *arg);

/* kit_can_write - check before a long run that @path, which may be NULL, can be written; if not,
 * say so. It creates the file, but leaves existing contents alone. */
bool kit_can_write(const char *command, const char *path);

/* kit_apply_links - apply the rules of --link. Returns 0 or an exit status. */
int kit_apply_links(const char *command, struct skein_netem *netem, const struct kit_list *links);

/* ---- netem_control.c: the socket of a running `skein netem` ---- */

/* control_listen - returns a descriptor or -errno. */
int control_listen(const char *path);
/* control_serve - answer one request on @listener. */
void control_serve(int listener, struct skein_netem *netem);
/* control_ask - send "VERB ARGUMENT". Returns 0 with the answer in *@out_text, to be freed with
 * mem_free, or prints the reason and returns an exit status. */
int control_ask(const char *path, const char *verb, const char *argument, char **out_text);

#endif
