/* SPDX-License-Identifier: Apache-2.0 */
/* What a program tells its user about its command line: help, problems and warnings. */
#include "config/program.h"

#include <stdlib.h>
#include <sysexits.h>

#include "base/usage.h"
#include "config/help.h"
#include "config/internal.h"

void
config_print_problems(const char *program, const struct skein_config *config)
{
    for (size_t i = 0; skein_config_problem(config, i); i++) {
        const char *problem = skein_config_problem(config, i);
        bool wants_hint = !skein_config_problem(config, i + 1) && !strstr(problem, "; ");
        fprintf(stderr, "%s: %s%s%s%s\n", program, problem, wants_hint ? "; see: " : "",
                wants_hint ? program : "", wants_hint ? " --help" : "");
    }
}

static void
print_warning(void *program, const char *text)
{
    fprintf(stderr, "%s: warning: %s\n", (const char *)program, text);
}

void
config_print_unknown_variables(const char *program, const struct skein_config *config)
{
    config_find_unknown_variables(config, print_warning, (void *)program);
}

struct skein_config *
skein_config_load_or_exit(const struct skein_config_schema *schema, int argc, char **argv,
                          void *settings, int *out_argument_count)
{
    USAGE_REQUIRE(argc > 0, "`argv` lacks the program's name; pass the arguments of main");
    const char *slash = strrchr(argv[0], '/');
    const char *program = slash ? slash + 1 : argv[0];
    if (help_requested(argc - 1, argv + 1) != HELP_NONE) {
        printf("usage: %s [OPTION...]%s\n\n", program, out_argument_count ? " [ARGUMENT...]" : "");
        skein_config_print_help(schema, stdout);
        exit(0);
    }
    struct skein_config *config = skein_config_open(schema);
    int rc = skein_config_load(config, argc - 1, argv + 1, settings, out_argument_count);
    config_print_unknown_variables(program, config);
    if (rc == 0)
        return config;
    config_print_problems(program, config);
    skein_config_close(config);
    exit(EX_USAGE);
}
