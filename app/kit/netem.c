/* SPDX-License-Identifier: Apache-2.0 */
/* `skein netem`: skein/test/netem.h as a command. */
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <string.h>
#include <sys/signalfd.h>
#include <sys/stat.h>
#include <unistd.h>

#include "app/commands.h"
#include "app/kit/kit.h"
#include "base/mem.h"
#include "net/addr.h"
#include "skein/test/rig.h"

#define POLL_MS 20

struct emulator {
    const char *hosts, *preset, *control;
    struct kit_list links;
    uint64_t seed;
    struct skein_addr listen, to;
    bool udp;

    const char **arguments; /* after the action; ends with NULL */
    struct skein_rig *rig;
    struct skein_netem *netem;
    int listener;
    /* Of exec: the emulator's descriptor of the host, as a path, and what it referred to. */
    const char *host_path;
    ino_t host_inode;
};

#define ROW(...) KIT_ROW("netem", struct emulator, __VA_ARGS__)

static const struct flags_row rows[] = {
    ROW("hosts", "LIST", flags_parse_text, hosts,
        "run: the names of the hosts, separated by commas. They get 10.77.0.1, 10.77.0.2 and so "
        "on.",
        .min = 0),
    ROW("preset", "NAME", flags_parse_text, preset,
        "run: two-regions, three-regions or five-regions. Without --hosts, each region gets one "
        "host.",
        .min = 0),
    ROW("link", "RULE", kit_parse_list, links,
        "run and proxy: start with this rule. May be repeated.", .repeats = true),
    ROW("seed", "N", flags_parse_number, seed,
        "run and proxy: the seed that chooses which packets are affected.", .fallback = "1",
        .max = UINT64_MAX),
    ROW("listen", "ADDR:PORT", flags_parse_address, listen,
        "proxy: where clients connect. Port 0 picks a free one.", .fallback = "127.0.0.1:0"),
    ROW("to", "ADDR:PORT", flags_parse_address, to, "proxy: the server.", .min = 0),
    ROW("udp", NULL, flags_parse_switch, udp, "proxy: forward UDP instead of TCP.", .min = 0),
    ROW("control", "PATH", flags_parse_text, control,
        "The emulator's control socket. By default run and proxy make one, and pass it to their "
        "command in this variable.",
        .min = 0),
};

static const struct flags_command command = {
    .name = "netem",
    .usage = "ACTION [OPTION...]",
    .summary = "emulate a network with delay, loss and partitions",
    .details = "Actions:\n"
               "  run [-- COMMAND]      create hosts until COMMAND ends or a signal comes (root)\n"
               "  proxy [-- COMMAND]    the same for a link from \"client\" to one \"server\"\n"
               "  exec HOST -- COMMAND  run COMMAND on a host\n"
               "  set RULE              change links\n"
               "  show                  print hosts, links and counters\n"
               "  address HOST          print a host's IP address\n"
               "\n"
               "A rule is two ends, each a host, a region or \"all\", and settings:\n"
               "  a:b delay=20ms jitter=2ms loss=1% duplicate=1% reorder=1% rate=10mbit\n"
               "  a:all partition=on one-way\n"
               "  all:all clear",
    .rows = rows,
    .row_count = BASE_COUNT_OF(rows),
    .argument_min = 1,
    .argument_max = INT_MAX,
};

static bool
host_is_gone(const struct emulator *e)
{
    struct stat status;
    return e->host_path && (stat(e->host_path, &status) < 0 || status.st_ino != e->host_inode);
}

/* Serves until @argv, if it has a program, ends. Returns the exit status. */
static int
supervise(struct emulator *e, const char *const *argv, const char *const *env)
{
    sigset_t set;
    sigemptyset(&set);
    sigaddset(&set, SIGINT);
    sigaddset(&set, SIGTERM);
    sigaddset(&set, SIGHUP);
    sigprocmask(SIG_BLOCK, &set, NULL);
    struct skein_rig_service service = {"command", argv, env, .foreground = true};
    if (argv[0] && (skein_rig_add(e->rig, &service) < 0 || skein_rig_start(e->rig, NULL) < 0))
        return kit_fail("netem", 127, "%s", skein_rig_why(e->rig));
    struct pollfd fds[] = {{e->listener, POLLIN}, {signalfd(-1, &set, SFD_CLOEXEC), POLLIN}};
    int status = -1;
    while (!argv[0] || (status = skein_rig_wait(e->rig, "command", 0)) < 0) {
        struct signalfd_siginfo info;
        poll(fds, 2, argv[0] ? POLL_MS : -1);
        if (fds[0].revents)
            control_serve(e->listener, e->netem);
        if (host_is_gone(e))
            return kit_fail("netem", 1, "the emulator has ended, so the command was killed");
        if (!fds[1].revents || read(fds[1].fd, &info, sizeof(info)) < 0)
            continue;
        if (!argv[0])
            return 0;
        if (info.ssi_code != SI_KERNEL) /* a terminal has signalled the command itself */
            skein_rig_signal(e->rig, "command", (int)info.ssi_signo);
    }
    return status;
}

static int
serve(struct emulator *e, const char *address)
{
    char own[PATH_MAX], variables[2][PATH_MAX + 32];
    int status = kit_apply_links("netem", e->netem, &e->links);
    if (status != 0)
        return status;
    snprintf(own, sizeof(own), "%s/control", skein_rig_folder(e->rig));
    const char *path = e->control ? e->control : own;
    if ((e->listener = control_listen(path)) < 0)
        return kit_fail("netem", 1, "%s: %s; give another --control", path, strerror(-e->listener));
    snprintf(variables[0], sizeof(variables[0]), "SKEIN_NETEM_CONTROL=%s", path);
    snprintf(variables[1], sizeof(variables[1]), "SKEIN_NETEM_PROXY=%s", address ? address : "");
    if (!e->arguments[0]) {
        for (size_t i = 0; !address && skein_netem_host(e->netem, i); i++)
            printf("# %s is %s\n", skein_netem_host(e->netem, i),
                   skein_netem_address(e->netem, skein_netem_host(e->netem, i)));
        if (address)
            printf("export %s\n", variables[1]);
        printf("export %s\n", variables[0]);
        fflush(stdout);
    }
    status = supervise(e, e->arguments,
                       (const char *[]){variables[0], address ? variables[1] : NULL, NULL});
    close(e->listener);
    unlink(path);
    return status;
}

static int
run_hosts(struct emulator *e)
{
    const char *names[SKEIN_NETEM_HOST_COUNT_MAX + 1];
    struct skein_netem_options options = {names, 0, e->preset, e->seed};
    char why[SKEIN_WHY_BYTES_MAX], *list = mem_strdup(e->hosts ? e->hosts : ""), *rest = list;
    while (
        options.host_count < BASE_COUNT_OF(names) &&
        (names[options.host_count] = strtok_r(options.host_count ? NULL : list, ", \r\n", &rest)))
        options.host_count++;
    int rc = e->udp || e->to.port ? 1 : skein_netem_open(&e->netem, &options, why);
    mem_free(list);
    if (rc > 0)
        return kit_fail("netem", FLAGS_EXIT_USAGE, "--to and --udp are for skein netem proxy");
    if (rc < 0)
        return kit_fail("netem", rc == -SKEIN_EINVALID ? FLAGS_EXIT_USAGE : 1, "%s", why);
    return serve(e, NULL);
}

static int
run_proxy(struct emulator *e)
{
    struct skein_netem_proxy_options options = {e->listen, e->to, e->udp, e->seed};
    struct skein_addr addr;
    char why[SKEIN_WHY_BYTES_MAX], text[NET_ADDR_TEXT_BYTES];
    if (e->to.port == 0 || e->hosts || e->preset)
        return kit_fail("netem", FLAGS_EXIT_USAGE,
                        "proxy needs --to ADDR:PORT, and has no --hosts or --preset");
    if (skein_netem_open_proxy(&e->netem, &options, &addr, why) < 0)
        return kit_fail("netem", 1, "%s", why);
    return serve(e, net_addr_format(&addr, text));
}

static int
run_on_host(struct emulator *e)
{
    char *path;
    struct stat host;
    int status = control_ask(e->control, "exec", e->arguments[0], &path);
    if (status != 0)
        return status;
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0 || fstat(fd, &host) < 0 || setns(fd, CLONE_NEWNET) < 0) {
        status = kit_fail("netem", 1, "cannot enter %s: %s", e->arguments[0], strerror(errno));
    } else {
        e->host_path = path;
        e->host_inode = host.st_ino;
        status = supervise(e, e->arguments + 1, NULL);
    }
    mem_free(path);
    return status;
}

static int
ask(const struct emulator *e, const char *verb)
{
    char words[1024] = "", *answer;
    size_t at = 0;
    for (const char **word = e->arguments; *word && at < sizeof(words); word++)
        at += (size_t)snprintf(words + at, sizeof(words) - at, "%s%s", at ? " " : "", *word);
    int status = control_ask(e->control, verb, words, &answer);
    if (status == 0) {
        fputs(answer, stdout);
        mem_free(answer);
    }
    return status;
}

static int
dispatch(struct emulator *e, const char *name, int count)
{
    static const struct {
        const char *name, *usage;
        int count_min, count_max;
        int (*run)(struct emulator *e); /* NULL: a question to a running emulator */
    } actions[] = {{"run", "", 0, INT_MAX, run_hosts},
                   {"proxy", "", 0, INT_MAX, run_proxy},
                   {"exec", " HOST -- COMMAND", 2, INT_MAX, run_on_host},
                   {"set", " HOST:HOST SETTING...", 1, INT_MAX},
                   {"show", "", 0, 0},
                   {"address", " HOST", 1, 1}};
    char why[SKEIN_WHY_BYTES_MAX];
    for (size_t i = 0; i < BASE_COUNT_OF(actions); i++) {
        if (strcmp(name, actions[i].name) != 0)
            continue;
        if (count < actions[i].count_min || count > actions[i].count_max)
            return kit_fail("netem", FLAGS_EXIT_USAGE, "usage: skein netem %s%s", name,
                            actions[i].usage);
        if (!actions[i].run)
            return ask(e, name);
        return skein_rig_open(&e->rig, NULL, why) < 0 ? kit_fail("netem", 1, "%s", why)
                                                      : actions[i].run(e);
    }
    return kit_fail("netem", FLAGS_EXIT_USAGE, "no such action: \"%.32s\"; see: skein netem --help",
                    name);
}

int
cmd_netem(int argc, char **argv)
{
    struct emulator e = {.listener = -1};
    char **arguments;
    int count;
    enum flags_outcome outcome = flags_parse(&command, argc - 1, argv + 1, &e, &arguments, &count);
    if (outcome != FLAGS_RUN)
        return flags_exit(outcome);
    e.arguments = mem_zalloc((size_t)count * sizeof(char *));
    memcpy(e.arguments, arguments + 1, ((size_t)count - 1) * sizeof(char *));
    int status = dispatch(&e, arguments[0], count - 1);
    skein_rig_close(e.rig);
    skein_netem_close(e.netem);
    mem_free(e.arguments);
    return status;
}
