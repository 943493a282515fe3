/* SPDX-License-Identifier: Apache-2.0 */
/* skein top: the dashboard in a terminal. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <signal.h>
#include <sys/ioctl.h>
#include <termios.h>
#include <unistd.h>

#include "app/commands.h"
#include "app/manage/call.h"
#include "skein/fiber.h"
#include "skein/file.h"
#include "skein/shard.h"

#define EVENT_COUNT 8
#define CHART_WIDTH 50
#define PARTITIONS_SHOWN_MAX 32
#define CONTENDED_SHOWN_MAX 5

#define RED "\x1b[1;31m"
#define YELLOW "\x1b[1;33m"
#define GREEN "\x1b[1;32m"
#define BOLD "\x1b[1m"
#define PLAIN "\x1b[0m"

struct top {
    struct nodes nodes;
    uint64_t timeout_ns, interval_ns;
    bool once;
    bool colors, unicode;
    size_t width; /* 0: lines are not cut */
    struct skein_scope fibers;
    bool has_quit;
    int status;
};

static const struct flags_row rows[] = {
    {"once", NULL, NULL, "Print one screen and exit, as when the output is not a terminal.",
     flags_parse_switch, FLAGS_FIELD(struct top, once)},
    {"interval-ms", "MS", "1000", "The time between screen updates.", flags_parse_number,
     FLAGS_FIELD(struct top, interval_ns), 100, 3600000, 1000000},
    MANAGE_ROWS(struct top),
};

static const struct flags_command top_command = {
    .name = "top",
    .usage = "[OPTION...]",
    .summary = "watch the nodes, throughput, latency and events",
    .details = "q or Ctrl-C ends it. NO_COLOR turns colors off. Exit status with --once: 0 the\n"
               "cluster serves; 1 it is unavailable, or no node answers.",
    .rows = rows,
    .row_count = BASE_COUNT_OF(rows),
};

static const char *
color(const struct top *top, const char *code)
{
    return top->colors ? code : "";
}

enum unit { COUNT, MICROSECONDS, BYTES };

/* A figure in at most 7 columns; "-" if it is unknown. */
static const char *
figure(const json_t *object, const char *name, enum unit unit, char out[16])
{
    static const char *const units[][4] = {
        {"", "k", "M", "G"}, {"us", "ms", "s", "ks"}, {"KiB", "MiB", "GiB", "TiB"}};
    int64_t known = admin_integer_or(object, name, -1);
    double step = unit == BYTES ? 1024 : 1000, value = (double)known / (unit == BYTES ? step : 1);
    size_t i = 0;
    for (; value >= step && i + 1 < BASE_COUNT_OF(units[0]); i++)
        value /= step;
    snprintf(out, 16, "%.*f%s", i > 0 && value < 100, value, units[unit][i]);
    return known < 0 ? "-" : out;
}

static void
print_verdict(const struct top *top, const json_t *cluster)
{
    const char *health = admin_text(cluster, "health");
    const json_t *problems = json_object_get(cluster, "problems");
    const char *tone = color(top, health[0] == 'o' ? GREEN : health[0] == 'd' ? YELLOW : RED);
    printf("cluster ");
    manage_print_text(admin_text(cluster, "name"), 20);
    printf(": %s%s%s   leader ", tone,
           health[0] == 'o'   ? "healthy"
           : health[0] == 'd' ? "DEGRADED"
                              : "UNAVAILABLE",
           color(top, PLAIN));
    printf(admin_integer(cluster, "leader") ? "%" PRId64 : "none",
           admin_integer(cluster, "leader"));
    printf("   term %" PRId64 "   commit %" PRId64 "   (from node %" PRId64 ")\n",
           admin_integer(cluster, "term"), admin_integer(cluster, "commit_index"),
           admin_integer(cluster, "node"));
    for (size_t i = 0; i < json_array_size(problems); i++) {
        printf("  %s! ", tone);
        manage_print_text(admin_text(json_array_get(problems, i), "message"), 0);
        printf("%s\n", color(top, PLAIN));
    }
}

static void
print_nodes(const struct top *top, const json_t *nodes)
{
#define NODE_FORMAT "%-4s %-11.11s %-15.15s %5s %6s %7s %6s %7s %9s"
    printf("\n%s" NODE_FORMAT "%s\n", color(top, BOLD), "NODE", "ROLE", "ADDRESS", "LAG", "REQ/S",
           "P99", "KEYS", "MEMORY", "DISK FREE", color(top, PLAIN));
    for (size_t i = 0; i < json_array_size(nodes); i++) {
        const json_t *node = json_array_get(nodes, i);
        char number[24], t[6][16];
        snprintf(number, sizeof(number), "%" PRId64, admin_integer(node, "node"));
        printf("%s" NODE_FORMAT "%s\n", color(top, admin_is_true(node, "reachable") ? "" : RED),
               number, admin_text(node, "state"), admin_text(node, "address"),
               figure(node, "lag_entries", COUNT, t[0]),
               figure(node, "requests_per_second", COUNT, t[1]),
               figure(node, "p99_us", MICROSECONDS, t[2]), figure(node, "keys", COUNT, t[3]),
               figure(node, "memory_bytes", BYTES, t[4]),
               figure(node, "disk_free_bytes", BYTES, t[5]), color(top, PLAIN));
    }
}

/* One character for each second, scaled to the highest value shown. */
static void
print_chart(const struct top *top, const json_t *samples, const char *label, const char *name,
            enum unit unit)
{
    static const char *const ascii[] = {"_", ".", ",", "-", "~", "=", "*", "#"};
    static const char *const blocks[] = {"▁", "▂", "▃", "▄", "▅", "▆", "▇", "█"};
    const char *const *bars = top->unicode ? blocks : ascii;
    size_t count = json_array_size(samples), first = count > CHART_WIDTH ? count - CHART_WIDTH : 0;
    const json_t *peak = NULL;
    char text[16];
    for (size_t i = first; i < count; i++)
        if (admin_integer_or(json_array_get(samples, i), name, -1) >
            admin_integer_or(peak, name, -1))
            peak = json_array_get(samples, i);
    printf("%-6s %7s  %*s", label, figure(json_array_get(samples, count - 1), name, unit, text),
           (int)(CHART_WIDTH - (count - first)), "");
    for (size_t i = first; i < count; i++) {
        int64_t value = admin_integer_or(json_array_get(samples, i), name, -1);
        double share = value > 0 ? (double)value / (double)admin_integer(peak, name) : 0;
        fputs(value < 0 ? " " : bars[(int)(7 * share + 0.5)], stdout);
    }
    printf("  max %s\n", figure(peak, name, unit, text));
}

static void
print_partitions(const struct top *top, const json_t *partitions)
{
    size_t count = json_array_size(partitions);
    printf("\n%sRAFT GROUPS%s (group:leader)", color(top, BOLD), color(top, PLAIN));
    for (size_t i = 0; i < count && i < PARTITIONS_SHOWN_MAX; i++) {
        int64_t leader = admin_integer(json_array_get(partitions, i), "leader");
        printf("%s%s%zu:", i % 11 == 0 && count > 8 ? "\n" : "  ", color(top, leader ? "" : RED),
               i);
        printf(leader ? "%" PRId64 : "none", leader);
        fputs(color(top, PLAIN), stdout);
    }
    puts(count > PARTITIONS_SHOWN_MAX ? "  ..." : "");
}

static void
print_contended(const struct top *top, const json_t *keys)
{
    char text[16];
    if (json_array_size(keys) > 0)
        printf("\n%s  WAITS  CONTENDED KEY%s\n", color(top, BOLD), color(top, PLAIN));
    for (size_t i = 0; i < json_array_size(keys) && i < CONTENDED_SHOWN_MAX; i++) {
        printf("%7s  ", figure(json_array_get(keys, i), "waits", COUNT, text));
        manage_print_text(admin_text(json_array_get(keys, i), "key"),
                          top->width > 10 ? top->width - 10 : 0);
        putchar('\n');
    }
}

static void
print_events(const struct top *top, const json_t *events)
{
    printf("\n%sEVENTS%s\n", color(top, BOLD), color(top, PLAIN));
    for (size_t i = json_array_size(events); i-- > 0;) {
        const json_t *event = json_array_get(events, i);
        manage_print_time("%T  ", admin_integer(event, "time_ms"));
        printf("%-16.16s  ", admin_text(event, "type"));
        manage_print_text(admin_text(event, "message"), top->width > 29 ? top->width - 29 : 0);
        putchar('\n');
    }
}

/* Keeps the newest events in @recent. @args continues the list next time. */
static void
update_events(json_t *recent, json_t *args, uint64_t deadline_ns)
{
    struct manage_result result;
    json_t *page = manage_get("list-events", json_incref(args), &result, deadline_ns);
    if (page) {
        json_array_extend(recent, json_object_get(page, "events"));
        json_object_set(args, "after", json_object_get(page, "cursor"));
    }
    while (json_array_size(recent) > EVENT_COUNT)
        json_array_remove(recent, 0);
    json_decref(page);
}

/* Returns the exit status, or -1 if asking again is useless. */
static int
show(struct top *top, json_t *recent, json_t *event_args)
{
    uint64_t deadline_ns = skein_deadline_in(top->timeout_ns);
    struct manage_result result, ignored;
    struct winsize window = {0};
    json_t *cluster = manage_get("get-cluster", NULL, &result, deadline_ns);
    json_t *history = cluster ? manage_get("get-history", NULL, &ignored, deadline_ns) : NULL;
    json_t *contended =
        cluster ? manage_get("list-contended-keys", NULL, &ignored, deadline_ns) : NULL;
    if (cluster)
        update_events(recent, event_args, deadline_ns);
    if (!top->once && ioctl(STDOUT_FILENO, TIOCGWINSZ, &window) == 0)
        top->width = window.ws_col;
    if (top->has_quit) {
        json_decref(cluster);
        json_decref(history);
        json_decref(contended);
        return -1;
    }
    if (!top->once)
        printf("\x1b[H\x1b[J");
    if (!cluster) {
        fflush(stdout);
        manage_complain(&result);
        return result.status >= 400 && result.status < 500 ? -1 : 1;
    }
    const json_t *samples = json_object_get(history, "samples");
    print_verdict(top, cluster);
    print_nodes(top, json_object_get(cluster, "members"));
    putchar('\n');
    print_chart(top, samples, "req/s", "requests_per_second", COUNT);
    print_chart(top, samples, "p50", "p50_us", MICROSECONDS);
    print_chart(top, samples, "p99", "p99_us", MICROSECONDS);
    print_partitions(top, json_object_get(cluster, "partitions"));
    print_contended(top, json_object_get(contended, "keys"));
    print_events(top, recent);
    int status = strcmp(admin_text(cluster, "health"), "unavailable") == 0;
    json_decref(cluster);
    json_decref(history);
    json_decref(contended);
    return status;
}

/* ---- the keyboard ---- */

static struct termios usual_mode, key_mode;

/* The terminal is put back before a signal ends or stops the process. */
static void
on_signal(int number)
{
    sigset_t only;
    sigemptyset(&only);
    sigaddset(&only, number);
    tcsetattr(STDIN_FILENO, TCSANOW, &usual_mode);
    signal(number, SIG_DFL);
    pthread_sigmask(SIG_UNBLOCK, &only, NULL);
    raise(number);
    signal(number, on_signal);
    if (tcgetpgrp(STDIN_FILENO) == getpgrp())
        tcsetattr(STDIN_FILENO, TCSANOW, &key_mode);
}

/* Keys arrive without Enter or an echo. A job in the background leaves the terminal alone. */
static bool
take_keyboard(void)
{
    static const int signals[] = {SIGINT, SIGTERM, SIGHUP, SIGQUIT, SIGTSTP};
    if (tcgetpgrp(STDIN_FILENO) != getpgrp() || tcgetattr(STDIN_FILENO, &usual_mode) != 0)
        return false;
    key_mode = usual_mode;
    key_mode.c_lflag &= ~(tcflag_t)(ICANON | ECHO);
    key_mode.c_cc[VMIN] = 1;
    key_mode.c_cc[VTIME] = 0;
    for (size_t i = 0; i < BASE_COUNT_OF(signals); i++)
        if (signal(signals[i], on_signal) == SIG_IGN)
            signal(signals[i], SIG_IGN);
    return tcsetattr(STDIN_FILENO, TCSANOW, &key_mode) == 0;
}

/* A fiber of its own, so that q also works while no node answers. */
static void
watch_keyboard(void *arg)
{
    struct top *top = arg;
    char key;
    while (!top->has_quit && skein_wait_readable(STDIN_FILENO, SKEIN_NEVER) == 0 &&
           read(STDIN_FILENO, &key, 1) == 1)
        top->has_quit = key == 'q' || key == 'Q';
    if (top->has_quit)
        skein_scope_cancel(&top->fibers);
}

static void
keep_showing(void *arg)
{
    struct top *top = arg;
    json_t *recent = json_array(), *event_args = json_pack("{s:i}", "last", EVENT_COUNT);
    int status;
    do
        status = show(top, recent, event_args);
    while (status >= 0 && !top->once && fflush(stdout) == 0 &&
           skein_sleep(skein_deadline_in(top->interval_ns)) == 0);
    json_decref(recent);
    json_decref(event_args);
    top->status = status != 0;
    skein_scope_cancel(&top->fibers);
}

static int
top_main(void *arg)
{
    struct top *top = arg;
    bool has_keyboard = !top->once && take_keyboard();
    skein_scope_init(&top->fibers);
    if (has_keyboard)
        (void)!skein_spawn(&top->fibers, "keys", watch_keyboard, top, SKEIN_STACK_SMALL);
    if (skein_spawn(&top->fibers, "top", keep_showing, top, SKEIN_STACK_LARGE) < 0) {
        top->status = 1;
        skein_scope_cancel(&top->fibers);
    }
    skein_scope_join(&top->fibers);
    if (has_keyboard)
        tcsetattr(STDIN_FILENO, TCSANOW, &usual_mode);
    return top->has_quit ? 0 : top->status;
}

static bool
wants_unicode(void)
{
    static const char *const names[] = {"LC_ALL", "LC_CTYPE", "LANG"};
    for (size_t i = 0; i < BASE_COUNT_OF(names); i++) {
        const char *locale = getenv(names[i]);
        if (locale && locale[0])
            return strcasestr(locale, "utf") != NULL;
    }
    return false;
}

int
cmd_top(int argc, char **argv)
{
    /* A whole screen leaves in one write, so that it does not flicker. */
    static char screen[32 << 10];
    struct top top = {.unicode = wants_unicode()};
    char **arguments;
    int count;
    enum flags_outcome outcome =
        flags_parse(&top_command, argc - 1, argv + 1, &top, &arguments, &count);
    if (outcome != FLAGS_RUN)
        return flags_exit(outcome);
    const char *no_color = getenv("NO_COLOR");
    top.once |= !isatty(STDOUT_FILENO);
    top.colors = isatty(STDOUT_FILENO) && !(no_color && no_color[0]);
    setvbuf(stdout, screen, _IOFBF, sizeof(screen));
    return nodes_run("top", &top.nodes, top_main, &top);
}
