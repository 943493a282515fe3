/* SPDX-License-Identifier: Apache-2.0 */
#include <stdio.h>
#include <string.h>

#include "app/commands.h"
#include "app/serve/serve.h"
#include "app/world.h"
#include "kv/directory.h"
#include "config/document.h"

#define EXIT_INVALID 65    /* EX_DATAERR */
#define EXIT_UNREADABLE 66 /* EX_NOINPUT */

struct convert_options {
    enum document_format to, from;
    bool tagged, json;
};

static int
parse_format(const struct flags_row *row, const char *text, void *field,
             char out_why[SKEIN_WHY_BYTES_MAX])
{
    *(enum document_format *)field = document_format_named(text);
    if (document_format_named(text) != DOCUMENT_UNKNOWN)
        return 0;
    snprintf(out_why, SKEIN_WHY_BYTES_MAX, "one of json, yaml, toml");
    return -SKEIN_EINVALID;
}

static const struct flags_row rows[] = {
    {"to", "FORMAT", "json", "convert: write json, yaml or toml.", parse_format,
     FLAGS_FIELD(struct convert_options, to)},
    {"from", "FORMAT", NULL,
     "convert: the input's format. By default it follows from the extension or the contents.",
     parse_format, FLAGS_FIELD(struct convert_options, from)},
    {"tagged", NULL, NULL,
     "convert: in JSON, write each scalar as an object with its type and its value, as the "
     "toml-test suite does.",
     flags_parse_switch, FLAGS_FIELD(struct convert_options, tagged)},
    FLAGS_JSON_ROW(struct convert_options, "show: print JSON."),
};

static const struct flags_command config_command = {
    .name = "config",
    .usage = "check|show|convert|manual [FILE] [OPTION...]",
    .summary = "check, show or convert a configuration file",
    .details = "check FILE [FLAG...]    report every problem that skein serve would find\n"
               "show [FILE] [FLAG...]   print each option's value and source, secrets masked\n"
               "convert FILE            print any TOML, YAML or JSON file in another format\n"
               "manual COMMAND          print a command's options as roff, for its manual page\n"
               "\n"
               "check and show take the flags and variables of skein serve. FILE may be - for\n"
               "standard input. Exit status: 0 valid; 65 invalid; 66 the file to convert cannot\n"
               "be read.",
    .rows = rows,
    .row_count = BASE_COUNT_OF(rows),
    .argument_min = 1,
    .argument_max = 2,
};

static int
usage(const char *why)
{
    fprintf(stderr, "skein config: %s; see: skein config --help\n", why);
    return FLAGS_EXIT_USAGE;
}

static void
print_and_free(struct wire_writer *out)
{
    if (out->count)
        (void)fwrite(out->data, 1, out->count, stdout);
    wire_writer_deinit(out);
}

static int
convert(const char *path, const struct convert_options *options)
{
    struct document document = {0};
    struct wire_writer out = {0};
    int rc = document_load(&document, path, options->from);
    if (rc == 0 && options->to == DOCUMENT_JSON)
        document_write_json(&document, options->tagged, &out);
    else if (rc == 0 && options->to == DOCUMENT_YAML)
        document_write_yaml(&document, &out);
    else if (rc == 0 && !document_write_toml(&document, &out))
        rc = -SKEIN_EINVALID;
    if (rc < 0 && document.error_line)
        fprintf(stderr, "skein config: %s:%u: %s\n", path, document.error_line, document.error);
    else if (rc < 0)
        fprintf(stderr, "skein config: %s: %s\n", path, document.error);
    if (rc < 0)
        out.count = 0;
    print_and_free(&out);
    document_deinit(&document);
    return rc == 0 ? 0 : rc == -SKEIN_EINVALID ? EXIT_INVALID : EXIT_UNREADABLE;
}

static void
print_json_string(const char *text)
{
    struct wire_writer out = {0};
    if (text)
        document_write_string((struct document_text){text, strlen(text)}, &out);
    else
        fputs("null", stdout);
    print_and_free(&out);
}

static void
show_json(const struct skein_config *config)
{
    struct skein_config_entry entry;
    for (size_t i = 0; skein_config_at(config, i, &entry); i++) {
        printf("%s\n  \"%s\": {\"value\": ", i ? "," : "{", entry.option->name);
        print_json_string(entry.value);
        printf(", \"source\": \"%s\"", skein_config_source_name(entry.source));
        if (entry.file) {
            printf(", \"file\": ");
            print_json_string(entry.file);
            printf(", \"line\": %u", entry.line);
        }
        printf(", \"reloadable\": %s}", entry.option->live ? "true" : "false");
    }
    printf("\n}\n");
}

static void
show_table(const struct skein_config *config)
{
    struct skein_config_entry entry;
    printf("%-27s %-24s %s\n", "OPTION", "VALUE", "SOURCE");
    for (size_t i = 0; skein_config_at(config, i, &entry); i++) {
        const char *value = entry.value ? entry.value : "-";
        int width = 0;
        printf("%-27s ", entry.option->name);
        for (; value[width]; width++)
            putchar((unsigned char)value[width] < ' ' ? '?' : value[width]);
        printf("%*s %s", width < 24 ? 24 - width : 0, "", skein_config_source_name(entry.source));
        if (entry.file)
            printf(" %s:%u", entry.file, entry.line);
        putchar('\n');
    }
}

/* One file often serves all nodes, and --node or --data come from each machine's unit. */
static size_t
report(const struct skein_config *config, bool with_notes)
{
    size_t count = 0;
    for (size_t i = 0; skein_config_problem(config, i); i++) {
        const char *problem = skein_config_problem(config, i);
        const char *required = strstr(problem, " is required");
        if (required && problem[0] == '-') {
            if (with_notes)
                fprintf(stderr, "skein config: note: skein serve also needs %.*s\n",
                        (int)(required - problem), problem);
            continue;
        }
        fprintf(stderr, "skein config: %s\n", problem);
        count++;
    }
    return count;
}

/* A directory that this user cannot read is not judged: the node may run as another user. */
static int
check_directory(void *arg)
{
    struct kv_node_options options;
    char why[512];
    kv_settings_options(arg, &options);
    if (kv_directory_check(&options, why) != -SKEIN_EIDENTITY)
        return 0;
    fprintf(stderr, "skein config: %s\n", why);
    return EXIT_INVALID;
}

/* check and show. @argv is the action, perhaps a file, and flags of skein serve. */
static int
inspect(int argc, char **argv)
{
    static char file_flag[] = "--config";
    bool shows = strcmp(argv[0], "show") == 0, json = false;
    struct kv_settings settings;
    int count = 0;
    for (int i = 1; i < argc; i++) {
        if (shows && strcmp(argv[i], "--json") == 0)
            json = true;
        else
            argv[++count] = argv[i];
    }
    bool has_file = count > 0 && strncmp(argv[1], "--", 2) != 0;
    argv[0] = file_flag;
    (void)!serve_load(&settings, count + has_file, argv + !has_file);
    struct skein_config *config = settings.node.config;
    int status = report(config, !shows) > 0 ? EXIT_INVALID : 0;
    /* A ticket, which is not read here, brings a name and a number of its own. */
    if (status == 0 && !shows && settings.node.replica.data_dir &&
        !node_keys_has_ticket(&settings.node.keys))
        status = world_run("config", check_directory, &settings);
    if (status == 0 && shows)
        (json ? show_json : show_table)(config);
    else if (status == 0 && settings.node.file)
        printf("%s is valid\n", settings.node.file);
    else if (status == 0)
        status = usage("check needs a file");
    skein_config_close(config);
    return status;
}

static const char *manual_wanted; /* NULL once it has been printed */

static void
print_manual(const struct flags_command *command)
{
    struct skein_config_schema schema = flags_schema(command);
    if (!manual_wanted || strcmp(command->name, manual_wanted) != 0)
        return;
    skein_config_print_manual(&schema, stdout);
    manual_wanted = NULL;
}

int
cmd_config(int argc, char **argv)
{
    struct convert_options options = {0};
    char **arguments;
    int count;
    if (argc > 1 && (strcmp(argv[1], "check") == 0 || strcmp(argv[1], "show") == 0) &&
        !flags_wants_help(argc, argv))
        return inspect(argc - 1, argv + 1);
    enum flags_outcome outcome =
        flags_parse(&config_command, argc - 1, argv + 1, &options, &arguments, &count);
    if (outcome != FLAGS_RUN)
        return flags_exit(outcome);
    if (strcmp(arguments[0], "convert") == 0) {
        if (options.tagged && options.to != DOCUMENT_JSON)
            return usage("--tagged needs --to json");
        if (options.json && options.to != DOCUMENT_JSON)
            return usage("--json contradicts --to");
        return count == 2 ? convert(arguments[1], &options) : usage("convert needs a file");
    }
    if (strcmp(arguments[0], "manual") != 0)
        return usage("the first argument is check, show, convert or manual");
    manual_wanted = count == 2 ? arguments[1] : "serve";
    commands_describe(print_manual);
    return manual_wanted ? usage("manual needs the name of a command") : 0;
}
