/* SPDX-License-Identifier: Apache-2.0 */
/* Implements skein/node.h: builds a node from options and flags, either inside the caller's runtime
 * or as a whole program. */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sysexits.h>
#include <time.h>

#include "base/callback.h"
#include "base/mem.h"
#include "base/options.h"
#include "cluster/partition/node.h"
#include "config/origin.h"
#include "config/program.h"
#include "core/stand_in.h"
#include "node/memory.h"
#include "node/process.h"
#include "node/outbox/handlers.h"
#include "node/service.h"
#include "node/sim/cluster.h"
#include "replica/recovery/quorum_rescue.h"
#include "skein/call.h"
#include "skein/file.h"
#include "skein/version.h"

/* ---- the table of options ---- */

static int
check_rows(const struct skein_node_options *options, const struct skein_config_schema *schema,
           char out_why[512])
{
    size_t node_count = schema->option_count - options->option_count;
    for (size_t i = 0; i < options->option_count; i++) {
        const struct skein_option *own = &options->options[i];
        const char *problem = NULL;
        if (!own->name || !own->name[0] || own->name[0] == '-') {
            snprintf(out_why, 512,
                     "options.options[%zu] needs a name without dashes in front, such as "
                     "\"workers\"; option_count must not count a terminating row",
                     i);
            return -SKEIN_EINVALID;
        }
        if (!own->parse || !own->help)
            problem = "needs a help text and a parser, such as skein_option_text";
        else if (!options->settings ||
                 own->field_offset + own->field_bytes > options->settings_bytes)
            problem = "lies outside options.settings; set that and settings_bytes";
        for (size_t k = 0; k < node_count; k++)
            if (!own->yields && strcmp(own->name, schema->options[k].name) == 0)
                problem = "is the name that the node's option takes instead of yours; give yours "
                          "another name";
        if (problem) {
            snprintf(out_why, 512, "the option --%.100s %s", own->name, problem);
            return -SKEIN_EINVALID;
        }
    }
    return 0;
}

/* Returns whether @row only overrides the default of a built-in node option. */
static bool
is_default(const struct skein_option *row)
{
    if (!row->name || !row->fallback || row->parse)
        return false;
    struct skein_option *all = mem_alloc(NODE_ROW_COUNT_MAX * sizeof *all);
    size_t count = node_schema(all, ~0u, NULL, 0, 0).option_count;
    bool is_known = false;
    for (size_t i = 0; i < count; i++)
        is_known |= strcmp(all[i].name, row->name) == 0;
    mem_free(all);
    return is_known;
}

/* Renames each of the node's options whose name the program uses, so that no release can take a
 * name from a program. */
static void
make_way(struct skein_node *user, size_t node_count)
{
    user->row_names = mem_alloc((user->options.option_count + 1) * sizeof *user->row_names);
    for (size_t i = 0; i < user->options.option_count; i++) {
        const struct skein_option *own = &user->own_rows[i];
        for (struct skein_option *row = user->rows; row < user->rows + node_count; row++) {
            if (!own->name || strcmp(own->name, row->name) != 0 || (own->yields && !row->yields))
                continue;
            snprintf(user->row_names[i], sizeof user->row_names[i], CONFIG_BUILTIN_PREFIX "%s",
                     own->name);
            row->name = user->row_names[i];
            row->env = NULL;
        }
    }
}

/* Builds the configuration schema. Afterwards user->options holds only the user's own options. */
static struct skein_config_schema
make_schema(struct skein_node *user, unsigned sets)
{
    const struct skein_option *given = user->options.options;
    size_t given_count = user->options.option_count, own_count = 0;
    user->own_rows = mem_alloc((given_count + 1) * sizeof *given);
    for (size_t i = 0; i < given_count; i++)
        if (!is_default(&given[i]))
            user->own_rows[own_count++] = given[i];
    user->options.options = user->own_rows;
    user->options.option_count = own_count;
    user->rows = mem_alloc((NODE_ROW_COUNT_MAX + own_count) * sizeof *given);
    struct skein_config_schema schema =
        node_schema(user->rows, sets, user->own_rows, own_count, NODE_OWN_SETTINGS_AT);
    for (size_t i = 0; i < given_count; i++) {
        if (!is_default(&given[i]))
            continue;
        for (size_t k = 0; k < schema.option_count - own_count; k++)
            if (strcmp(user->rows[k].name, given[i].name) == 0)
                user->rows[k].fallback = given[i].fallback;
    }
    make_way(user, schema.option_count - own_count);
    return schema;
}

static void
check_settings(void *arg, struct skein_config *config, void *settings)
{
    const struct skein_node_options *options = &((struct skein_node *)arg)->options;
    node_ports_complain(config, options, settings);
    if (options->check)
        CALLBACK(options->check(config, (char *)settings + NODE_OWN_SETTINGS_AT));
}

static void
destroy(struct skein_node *user)
{
    node_ports_deinit(&user->ports);
    node_machine_deinit(&user->machine);
    skein_config_close(user->node.settings->config);
    mem_free(user->node.settings);
    mem_free(user->rows);
    mem_free(user->own_rows);
    mem_free(user->row_names);
    OBJECT_CLOSE(user);
    mem_free(user);
}

static int
create(struct skein_node **out_user, const struct skein_node_options *options,
       const struct skein_machine_extras *extras, unsigned sets,
       struct skein_config_schema *out_schema, char out_why[512])
{
    int rc = node_machine_check(options, extras, out_why);
    if (rc < 0 || (rc = handlers_check(options->handlers, extras, out_why)) < 0)
        return rc;
    if (options->option_count && !options->options) {
        snprintf(out_why, 512, "options.option_count is set, but options.options is NULL");
        return -SKEIN_EINVALID;
    }
    struct skein_node *user = mem_zalloc(sizeof *user);
    OBJECT_OPEN(user);
    user->options = *options;
    node_service_init(user, extras);
    if (user->machine.can_partition)
        sets |= NODE_ROWS_PARTITIONS;
    if (user->machine.adapter->is_table && !user->machine.adapter->extras.is_durable)
        sets |= NODE_ROWS_TABLE;
    if (user->machine.adapter->extras.schema)
        sets |= NODE_ROWS_TYPED;
    if (user->machine.adapter->extras.outbox_edition)
        sets |= NODE_ROWS_OUTBOX;
    if (node_has_ports(options))
        sets |= NODE_ROWS_PORTS;
    if (options->on_message)
        sets |= NODE_ROWS_MESSAGING;
    *out_schema = make_schema(user, sets | NODE_ROWS_PASSWORD);
    out_schema->env_prefix = options->env_prefix;
    out_schema->settings_bytes = NODE_OWN_SETTINGS_AT + options->settings_bytes;
    user->node.settings = mem_zalloc(out_schema->settings_bytes);
    if ((rc = check_rows(&user->options, out_schema, out_why)) < 0 ||
        (rc = node_ports_init(user, out_why)) < 0 ||
        (rc = node_sim_set_defaults(user->rows, out_schema->option_count, out_why)) < 0) {
        destroy(user);
        return rc;
    }
    user->node.settings->config = skein_config_open(out_schema);
    config_add_check(user->node.settings->config, check_settings, user);
    *out_user = user;
    return 0;
}

static int
load(struct skein_node *user, int argc, char **argv)
{
    const struct skein_node_options *options = &user->options;
    struct node_settings *settings = user->node.settings;
    int rc = skein_config_load(settings->config, argc, argv, settings, NULL);
    if (rc == 0 && options->settings)
        memcpy(options->settings, (char *)settings + NODE_OWN_SETTINGS_AT, options->settings_bytes);
    return rc;
}

/* ---- a node in the caller's runtime ---- */

static void
take_log_levels(const struct node_settings *settings)
{
    struct skein_config_entry entry;
    if (config_get_builtin(settings->config, "log-level", &entry) == 0 &&
        entry.source > SKEIN_CONFIG_DEFAULT)
        (void)!skein_log_set_levels(&settings->log_levels);
}

/* No cancellation ends a file operation, so a stalled disk can hold up any step of the shutdown. A
 * node that owns its process then exits, but this one must not take the caller's program with it.
 * It waits for twice the 30 s after which Linux by default times out a disk's command. */
#define DISK_STALL_NS (60 * SKEIN_SECOND)

static void
stop(struct skein_node *user)
{
    user->node.extra_grace_ns = DISK_STALL_NS;
    skein_shield(true);
    if (node_stop(&user->node, NULL, NULL) < 0)
        usage_fail("skein_node_close",
                   "the node did not stop; make the `stop` of skein_node_options return by its "
                   "deadline, and end every call on the node before skein_node_close; if both "
                   "hold, check whether the disk has stopped responding");
    skein_shield(false);
}

int
skein_node_open(struct skein_node **out_node, const struct skein_node_options *options, int argc,
                char **argv, char out_why[SKEIN_WHY_BYTES_MAX])
{
    OPTIONS_CHECK(node_options, options, out_why);
    return skein_node_open_with(out_node, options, NULL, argc, argv, out_why);
}

int
skein_node_open_with(struct skein_node **out_node, const struct skein_node_options *options,
                     const struct skein_machine_extras *extras, int argc, char **argv,
                     char out_why[SKEIN_WHY_BYTES_MAX])
{
    OPTIONS_CHECK(node_options, options, out_why);
    struct skein_config_schema schema = {0};
    struct skein_node *user = NULL;
    extras = extras ? extras : options->extras;
    out_why[0] = '\0';
    if (skein_shard_index() != 0) {
        snprintf(out_why, 512, "call skein_node_open on shard 0");
        return -SKEIN_EINVALID;
    }
    int rc = create(&user, options, extras, 0, &schema, out_why);
    if (rc < 0)
        return rc;
    node_init(&user->node);
    if ((rc = load(user, argc, argv)) < 0) {
        snprintf(out_why, 512, "%s", skein_config_problem(user->node.settings->config, 0));
    } else {
        take_log_levels(user->node.settings);
        rc = node_find_place(&user->node, NULL, out_why);
    }
    if (rc == 0)
        rc = node_start(&user->node, out_why);
    if (rc < 0) {
        if (!out_why[0])
            snprintf(out_why, 512, "cannot open the node: %s", skein_error_text(rc));
        stop(user);
        destroy(user);
        return rc;
    }
    owner_hold_acquire(&user->hold, "skein_node_close");
    *out_node = user;
    return 0;
}

int
skein_node_wait(struct skein_node *node, char out_why[SKEIN_WHY_BYTES_MAX])
{
    OBJECT_CHECK(node);
    OWNER_CHECK(node->shard);
    node->waiter_count++;
    int rc = node_wait(&node->node, out_why);
    node->waiter_count--;
    return rc;
}

void
skein_node_close(struct skein_node *node)
{
    OBJECT_CHECK_OR_NULL(node);
    if (!node)
        return;
    OWNER_CHECK(node->shard);
    USAGE_REQUIRE(node->hold.close_function,
                  "the node is not from skein_node_open; skein_node_main closes its node at "
                  "SIGTERM, and `start` can stop that node by returning an error");
    USAGE_REQUIRE(node->waiter_count == 0,
                  "a fiber is in skein_node_wait; cancel and join it first");
    stop(node);
    node_release(node);
}

void
node_release(struct skein_node *node)
{
    owner_hold_release(&node->hold);
    destroy(node);
}

uint64_t
node_command_deadline(struct skein_node *node, uint64_t deadline_ns)
{
    uint64_t limit_ns =
        skein_deadline_in(atomic_load_explicit(&node->timeout_ns, memory_order_relaxed));
    return deadline_ns < limit_ns ? deadline_ns : limit_ns;
}

int
skein_node_request(struct skein_node *node, const struct skein_partition_request *request,
                   struct skein_bytes *out_reply, uint64_t deadline_ns)
{
    OBJECT_CHECK(node);
    struct bytes reply = {0};
    int rc = partition_api_request(node->machine.partitions, request, &reply,
                                   node_command_deadline(node, deadline_ns));
    *out_reply = bytes_to_public(reply);
    return rc;
}

int
skein_node_session_open(struct skein_node *node, uint64_t ttl_ms, uint64_t *out_session,
                        uint64_t deadline_ns)
{
    OBJECT_CHECK(node);
    return skein_partitions_session_open(node->machine.partitions, ttl_ms, out_session,
                                         node_command_deadline(node, deadline_ns));
}

int
skein_node_session_close(struct skein_node *node, uint64_t session, uint64_t deadline_ns)
{
    OBJECT_CHECK(node);
    return skein_partitions_session_close(node->machine.partitions, session,
                                          node_command_deadline(node, deadline_ns));
}

struct skein_partitions *
skein_node_partitions(struct skein_node *node)
{
    OBJECT_CHECK(node);
    return node->machine.partitions;
}

struct skein_admin *
skein_node_admin(struct skein_node *node)
{
    OBJECT_CHECK(node);
    return node->node.admin;
}

static bool
has_table_on_disk(const char *data_dir)
{
    char dir[4200];
    struct skein_stat stat;
    snprintf(dir, sizeof dir, "%.4000s/" ADAPTER_DIR, data_dir);
    return skein_file_stat(dir, &stat) == 0;
}

int
skein_node_recover(const struct skein_node_options *options, const char *data_dir,
                   char out_why[SKEIN_WHY_BYTES_MAX])
{
    OPTIONS_CHECK(node_options, options, out_why);
    return skein_node_recover_with(options, NULL, data_dir, out_why);
}

/* Turns @data_dir into the only voter of a new cluster. Recovery skips log entries that are fatal
 * to apply. The writes in those entries are printed to @lost_writes, or logged if @lost_writes is
 * NULL. */
static int
recover_directory(const struct skein_node_options *options,
                  const struct skein_machine_extras *extras, const char *data_dir,
                  FILE *lost_writes, char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct node_machine machine;
    struct rescue_report report;
    int rc = node_machine_check(options, extras, out_why);
    if (rc < 0)
        return rc;
    node_machine_init(&machine, options, extras);
    machine.adapter->wants_disk = has_table_on_disk(data_dir);
    /* If the directory has a table on disk, recover with that storage, whatever the service would
     * choose by default. */
    if (machine.adapter->wants_disk)
        machine.adapter->extras.is_durable = NULL;
    adapter_choose_storage(machine.adapter);
    const struct rescue_options rescue = {.data_dir = data_dir,
                                          .machine_ops = &machine.adapter->ops,
                                          .machine_config = machine.adapter,
                                          .confirmed = true};
    rc = rescue_run(&rescue, &report, out_why);
    if (rc == 0 && lost_writes && report.lost_writes.count > 0)
        fwrite(report.lost_writes.data, 1, report.lost_writes.count, lost_writes);
    else if (rc == 0)
        rescue_log_lost_writes(&report);
    rescue_report_deinit(&report);
    node_machine_deinit(&machine);
    return rc;
}

int
skein_node_recover_with(const struct skein_node_options *options,
                        const struct skein_machine_extras *extras, const char *data_dir,
                        char out_why[SKEIN_WHY_BYTES_MAX])
{
    OPTIONS_CHECK(node_options, options, out_why);
    return recover_directory(options, extras ? extras : options->extras, data_dir, NULL, out_why);
}

/* ---- a whole program ---- */

struct recovery {
    const struct skein_node_options *options;
    const struct skein_machine_extras *extras;
    const char *program, *dir;
};

static int
recover_main(void *arg)
{
    const struct recovery *recovery = arg;
    char why[512];
    /* Log errors to stderr, because a state machine that fails to open reports why only in the
     * log. */
    struct skein_log_sink sink = skein_log_stderr(SKEIN_LOG_ERROR);
    struct skein_log_sink *previous = skein_log_set_sink(&sink);
    int rc = recover_directory(recovery->options, recovery->extras, recovery->dir, stdout, why);
    skein_log_set_sink(previous);
    if (rc < 0) {
        fprintf(stderr, "%s: %s\n", recovery->program, why);
        return 1;
    }
    printf("recovered: this node is the only voter of a new cluster; start it as before, and add "
           "the others\n");
    return 0;
}

/* Runs the `recover` subcommand. It accepts all of the node's flags, because the state machine may
 * need the service's own options. */
static int
recover(struct skein_node *user, const struct skein_machine_extras *extras, const char *program,
        int argc, char **argv)
{
    const struct skein_node_options *options = &user->options;
    struct recovery recovery = {options, extras, program, argc > 0 ? argv[0] : NULL};
    struct skein_backend_choice choice;
    if (argc < 2 || strcmp(argv[1], "--accept-loss") != 0) {
        fprintf(stderr,
                "usage: %s recover DIR --accept-loss [OPTION...]\n"
                "Acknowledged writes may be lost. First see: skein cluster recover --data DIR\n",
                program);
        return EX_USAGE;
    }
    if (options->settings)
        option_fill_defaults(options->options, options->option_count, options->settings);
    if (argc > 2 && load(user, argc - 2, argv + 2) < 0) {
        config_print_problems(program, user->node.settings->config);
        return EX_USAGE;
    }
    int status =
        node_run_shards(program, 1, user->node.settings->backend, &choice, recover_main, &recovery);
    return node_restore_owner(program, recovery.dir, status);
}

struct put_back_command {
    const char *program, *dir;
    bool force;
};

static int
put_back_main(void *arg)
{
    const struct put_back_command *command = arg;
    return node_put_back(command->program, command->dir, command->force, false);
}

static int
put_back(const struct skein_node *user, const char *program, int argc, char **argv)
{
    struct skein_backend_choice choice;
    bool force = argc == 2 && strcmp(argv[1], "--force") == 0;
    if (argc != 1 + force || argv[0][0] == '-') {
        fprintf(stderr, "usage: %s put-back DIR [--force]\n", program);
        return EX_USAGE;
    }
    struct put_back_command command = {program, argv[0], force};
    int status =
        node_run_shards(program, 1, user->node.settings->backend, &choice, put_back_main, &command);
    return node_restore_owner(program, command.dir, status);
}

struct replay_command {
    struct skein_node *user;
    const char *program, *history, *path;
    bool lists_changes;
    struct moment moment;
};

static int
replay_main(void *arg)
{
    const struct replay_command *command = arg;
    char why[512] = "";
    struct replay_report report;
    struct skein_log_sink sink = skein_log_stderr(SKEIN_LOG_ERROR);
    struct skein_log_sink *previous = skein_log_set_sink(&sink);
    int rc = node_replay(&command->user->machine, command->history, &command->moment,
                         command->lists_changes, command->path, &report, why);
    skein_log_set_sink(previous);
    replay_print_report(command->program, &command->moment, &report);
    if (rc < 0) {
        fprintf(stderr, "%s: %s\n", command->program, why[0] ? why : skein_error_text(rc));
        return rc == -SKEIN_ECORRUPT ? 2 : 1;
    }
    return 0;
}

/* Runs the `replay` subcommand. Like `recover`, it accepts all of the node's flags. */
static int
replay(struct skein_node *user, const char *program, int argc, char **argv)
{
    const struct skein_node_options *options = &user->options;
    struct skein_backend_choice choice;
    struct timespec now;
    char why[512];
    /* skein history list --program asks for the changes. */
    bool lists_changes = argc >= 4 && strcmp(argv[2], "--changes-since") == 0;
    if (lists_changes && !user->machine.adapter->extras.schema) {
        fprintf(stderr, "%s: only a typed service can show its changed rows\n", program);
        return 1;
    }
    if (!lists_changes && (argc < 4 || strcmp(argv[2], "--at") != 0)) {
        fprintf(stderr,
                "usage: %s replay HISTORY BACKUP --at TIME [OPTION...]\n"
                "HISTORY is a piece from skein history export, or a folder of them.\n",
                program);
        return EX_USAGE;
    }
    struct replay_command command = {user, program, argv[0], argv[1], lists_changes};
    clock_gettime(CLOCK_REALTIME, &now);
    if (!moment_parse(argv[3], (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000,
                      &command.moment, why)) {
        fprintf(stderr, "%s: %s\n", program, why);
        return EX_USAGE;
    }
    if (options->settings)
        option_fill_defaults(options->options, options->option_count, options->settings);
    if (argc > 4 && load(user, argc - 4, argv + 4) < 0) {
        config_print_problems(program, user->node.settings->config);
        return EX_USAGE;
    }
    return node_run_shards(program, 1, user->node.settings->backend, &choice, replay_main,
                           &command);
}

struct check_command {
    const char *program;
    const struct skein_config *config;
};

/* A file that is not there has a status of its own, because skein setup checks a node's options on
 * the administrator's machine. */
static int
check_files_main(void *arg)
{
    const struct check_command *command = arg;
    char why[512];
    int rc = node_check_certificates(command->config, why);
    if (rc == 0)
        return 0;
    fprintf(stderr, "%s: %s\n", command->program, why);
    return rc == -ENOENT || rc == -EACCES ? EX_NOINPUT : EX_DATAERR;
}

static int
check(struct skein_node *user, const char *program, int argc, char **argv)
{
    const struct node_settings *settings = user->node.settings;
    struct check_command command = {program, settings->config};
    struct skein_backend_choice choice;
    /* The configuration records any problems, which are printed below. */
    (void)load(user, argc, argv);
    int status = node_print_check(program, settings->config);
    if (status != 0)
        return status;
    return node_run_shards(program, 1, settings->backend, &choice, check_files_main, &command);
}

static int
run_process(struct skein_node *user, const char *program)
{
    /* The machines of a simulation share one process, whose allocator is not theirs to tune. */
    if (!stand_in) {
        node_memory_prepare();
        if (node_memory_read_limits().bound_bytes != 0)
            node_memory_judge_buffers();
    }
    return node_process_run(&user->node, program);
}

static int
print_help(const struct skein_node *user, const char *program,
           const struct skein_config_schema *schema, enum help_request request)
{
    static const struct help_section ports[] = {{"Clients", "tls-* messaging stop-delay-ms"}, {0}};
    const struct help_layout layout = {node_help_common, ports, node_help_sections,
                                       user->options.option_count};
    printf("usage: %s --node N --peers LIST --data DIR [OPTION...]\n"
           "       %s --discover SOURCES --expect N --secret-file FILE [OPTION...]\n"
           "       %s --ticket TICKET [OPTION...]\n"
           "       %s recover DIR --accept-loss [OPTION...]\n"
           "       %s put-back DIR [--force]\n"
           "       %s replay HISTORY BACKUP --at TIME [OPTION...]\n",
           program, program, program, program, program, program);
    printf("       %s check [OPTION...]\n"
           "       %s --version\n",
           program, program);
    help_print_options(schema, &layout, request, stdout);
    return 0;
}

/* A program may have a --version of its own that takes a value. */
static bool
asks_for_version(int argc, char **argv)
{
    return argc == 2 && strcmp(argv[1], "--version") == 0;
}

static int
print_version(const struct skein_node_options *options, const char *program)
{
    printf("%s%s%s (edition %u, Skein " SKEIN_VERSION_STRING ")\n", program,
           options->version ? " " : "", options->version ? options->version : "",
           options->machine->edition ? (unsigned)options->machine->edition : 1u);
    return 0;
}

int
skein_node_main(const struct skein_node_options *options, int argc, char **argv)
{
    OPTIONS_REQUIRE(node_options, options);
    return skein_node_main_with(options, NULL, argc, argv);
}

int
skein_node_main_with(const struct skein_node_options *options,
                     const struct skein_machine_extras *extras, int argc, char **argv)
{
    OPTIONS_REQUIRE(node_options, options);
    const char *slash = strrchr(argv[0], '/'), *program = slash ? slash + 1 : argv[0];
    struct skein_config_schema schema = {0};
    struct skein_node *user = NULL;
    char why[512];
    int status = EX_USAGE;
    extras = extras ? extras : options->extras;
    if (create(&user, options, extras, NODE_ROWS_PROCESS, &schema, why) < 0) {
        fprintf(stderr, "%s: %s\n", program, why);
        return 1;
    }
    if (argc > 1 && (strcmp(argv[1], "recover") == 0 || strcmp(argv[1], "replay") == 0)) {
        schema.check = NULL; /* no node starts, so none of its flags is required */
        skein_config_close(user->node.settings->config);
        user->node.settings->config = skein_config_open(&schema);
    }
    enum help_request help = help_requested(argc - 1, argv + 1);
    if (help != HELP_NONE)
        status = print_help(user, program, &schema, help);
    else if (asks_for_version(argc, argv))
        status = print_version(options, program);
    else if (argc > 1 && strcmp(argv[1], "recover") == 0)
        status = recover(user, extras, program, argc - 2, argv + 2);
    else if (argc > 1 && strcmp(argv[1], "put-back") == 0)
        status = put_back(user, program, argc - 2, argv + 2);
    else if (argc > 1 && strcmp(argv[1], "replay") == 0)
        status = replay(user, program, argc - 2, argv + 2);
    else if (argc > 1 && strcmp(argv[1], "check") == 0)
        status = check(user, program, argc - 2, argv + 2);
    else if (load(user, argc - 1, argv + 1) == 0)
        status = run_process(user, program);
    else
        config_print_problems(program, user->node.settings->config);
    destroy(user);
    return status;
}
