/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CONFIG_INTERNAL_H
#define CONFIG_INTERNAL_H

#include "config/document.h"
#include "config/origin.h"
#include "skein/sync.h"

/*
 * The inside of skein/config.h.
 *
 * Every value is kept as text, in the form in which it would be typed as a flag. Settings are made
 * by parsing the chosen text of each option, so a change is tried on scratch settings, and a change
 * that fails leaves nothing behind.
 *
 *   config.c   choosing and parsing     arguments.c  flags         file.c  keys of a file
 *   change.c   changes at run time      problem.c    messages      help.c  help and manual
 *   origin.c   what was given, and what is in force
 */

#define CONFIG_PROBLEMS_MAX 100
#define CONFIG_NAME_BYTES 128

/* One option's value and its origin. In a file, the values of an option that repeats are separated
 * by line feeds. */
struct choice {
    const char *text; /* NULL if unset */
    enum skein_config_source source;
    uint32_t line;
};

struct slot {
    struct choice base; /* from the sources of the last load or reload */
    char *override;     /* from skein_config_set, or NULL */
    char *cluster;      /* from config_set_cluster, or NULL */
    uint64_t cluster_change_id;
    /* From config_note_in_force. It is only shown, and is never parsed into the settings. */
    char in_force[24];
    enum skein_config_source in_force_source;
    bool needs_restart;
    bool is_invalid; /* a problem with its value was reported */
};

struct flag {
    size_t option;
    const char *text;
};

struct skein_config {
    uint64_t magic; /* base/usage.h */
    struct skein_config_schema schema;
    struct skein_option *rows; /* a copy of the table without the rows that yield; or NULL */
    struct slot *slots;        /* one for each option */
    struct flag *flags;        /* in the order of the command line */
    size_t flag_count, flag_capacity;
    bool has_bad_flags;           /* so it is unknown which options were meant to be set */
    const char *path;             /* of the file, or NULL */
    bool had_text;                /* the file has not always been blank */
    bool is_piped;                /* the first load took the file's text from a pipe */
    struct skein_mutex reloading; /* held by the fiber that reloads */
    struct text_pool loaded;      /* what the first settings point to */
    struct text_pool reloaded;    /* the texts of `slots` after a reload */
    struct text_pool applied;     /* the settings of the last change, and their texts */
    const struct choice *checked; /* what the schema's check is looking at */
    struct outcome *next_outcome; /* while `apply` runs: receives a change that it makes */
    void (*apply)(void *owner, const void *settings);
    void *owner;
    char *problems[CONFIG_PROBLEMS_MAX + 1];
    size_t problem_count;
    /* From config_add_check; may be NULL. */
    void (*more_checks)(void *arg, struct skein_config *config, void *settings);
    void *more_checks_arg;
};

/* config_find - the index of the option @name, spelled as in skein_config_get; SIZE_MAX if none. */
size_t config_find(const struct skein_config *config, const char *name);
/* config_find_builtin - like config_find, but prefer the row CONFIG_BUILTIN_PREFIX @name. */
size_t config_find_builtin(const struct skein_config *config, const char *name);
/* config_fold_name - lower-case @name in place, and replace "_" and "." by "-". */
void config_fold_name(char *name);
/* config_env_name - "tick-ms" -> "SKEIN_TICK_MS". **Returns** @out. */
const char *config_env_name(const char *prefix, const struct skein_option *option,
                            char out[CONFIG_NAME_BYTES]);
/* config_choice - the value in effect: the override, or else config_lasting_choice. */
struct choice config_choice(const struct slot *slot);
/* config_lasting_choice - the cluster's value, or else the base. */
struct choice config_lasting_choice(const struct slot *slot);

/* config_read_arguments - collect the flags; see skein_config_load. */
void config_read_arguments(struct skein_config *config, int argc, char **argv, int *out_count);
/* config_read_file - fill a choice for each option in the file. **Returns** false if the file as a
 * whole is unusable. */
bool config_read_file(struct skein_config *config, struct text_pool *pool,
                      struct choice *out_choices);
/* config_choose - pick each option's strongest source. **Returns** an array in @pool, or NULL if
 * the file is unusable. */
struct choice *config_choose(struct skein_config *config, struct text_pool *pool);
/* config_scratch - initialized settings in @pool. */
void *config_scratch(const struct skein_config *config, struct text_pool *pool);
/* config_parse_text - fill @field. **Returns** false, with what the option accepts in @out_why. */
bool config_parse_text(const struct skein_option *option, const char *text, void *field,
                       struct text_pool *pool, char out_why[SKEIN_WHY_BYTES_MAX]);
/* config_fill - parse @choices into @settings and check their relations. Texts go to @pool. */
void config_fill(struct skein_config *config, const struct choice *choices, struct text_pool *pool,
                 void *settings);

/* config_report - add a problem. A @line other than 0 puts the file and line before it. */
void config_report(struct skein_config *config, uint32_t line, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* config_report_value - report that @option does not accept @choice. @accepted is the parser's. */
void config_report_value(struct skein_config *config, size_t option, struct choice choice,
                         const char *accepted);
void config_clear_problems(struct skein_config *config);
/* config_nearest - the name of the option that was most likely meant, or NULL. */
const char *config_nearest(const struct skein_config *config, const char *name);

/* config_check_variables - report each variable that was meant to set an option with `protects`,
 * but leaves it unset. */
void config_check_variables(struct skein_config *config, const struct choice *choices);

#endif
