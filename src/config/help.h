/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CONFIG_HELP_H
#define CONFIG_HELP_H

#include "skein/config.h"

/*
 * The order and the headings of a program's help. A layout only arranges the rows of a table: it
 * may name options that the table lacks, and the full help prints each row once, named or not.
 * Every list ends with a zeroed element.
 */

enum help_request {
    HELP_NONE,
    HELP_BRIEF, /* -h */
    HELP_FULL,  /* --help */
};

struct help_common {
    const char *name;
    const char *summary; /* at most 52 characters, so that its line has at most 80 */
};

struct help_section {
    const char *title;
    const char *names; /* separated by spaces; a final "*" stands for any ending */
};

/* Each list may be NULL. An option goes under the first heading that names it. */
struct help_layout {
    const struct help_common *common;
    const struct help_section *sections;
    const struct help_section *more_sections;
    size_t own_count; /* the table's last rows are the program's own, and come first */
};

/* help_requested - which help the flags in @argv ask for. */
enum help_request help_requested(int argc, char **argv);

/* help_print_options - print one line for each common option, or all options under headings. */
void help_print_options(const struct skein_config_schema *schema, const struct help_layout *layout,
                        enum help_request request, FILE *to);

#endif
