/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_SETTINGS_H
#define SIM_SETTINGS_H

#include <stdio.h>

#include "kv/sim/cluster.h"
#include "sim/world/setting_text.h"

/*
 * Settings override what the seed has drawn. Each is NAME=VALUE, from the command line (--set) or
 * from a file (--plan). A file has one setting on each line, and # begins a comment:
 *
 *   crash = 40           a kind of fault: off, on, or its weight among the kinds that are on
 *   loss = 5%            how often: off, on, or a percentage with one digit behind the point
 *   latency-max-us = 900 a number
 *   latency-shape = heavy
 *
 * Everything else is drawn as usual, and settings do not change those draws. If a name is set
 * twice, the later setting counts.
 */

#define SIM_SETTINGS_MAX 128
#define SIM_SETTINGS_WHY_BYTES SETTING_WHY_BYTES

struct sim_setting {
    uint32_t row; /* the row of the table in settings.c */
    uint64_t value;
};

struct sim_settings {
    uint32_t count;
    struct sim_setting items[SIM_SETTINGS_MAX];
};

/* sim_settings_take - parse one "name=value". **Returns** 0, or -SKEIN_EINVALID with a message for
 * the user in @out_why. */
int sim_settings_take(struct sim_settings *settings, const char *text,
                      char out_why[SIM_SETTINGS_WHY_BYTES]) SKEIN_MUST_CHECK;
/* sim_settings_list - like sim_settings_take, for several settings separated by commas. */
int sim_settings_list(struct sim_settings *settings, const char *list,
                      char out_why[SIM_SETTINGS_WHY_BYTES]) SKEIN_MUST_CHECK;
/* sim_settings_read - like sim_settings_take, for each line of a file. @out_why begins with the
 * line's number. It also **returns** -EIO if the file cannot be read. */
int sim_settings_read(struct sim_settings *settings, FILE *file,
                      char out_why[SIM_SETTINGS_WHY_BYTES]) SKEIN_MUST_CHECK;
void sim_settings_apply(const struct sim_settings *settings, struct sim_plan *plan);
/* sim_settings_have - whether the setting @name is given, with any value. */
bool sim_settings_have(const struct sim_settings *settings, const char *name);
/* sim_settings_exclude_gentle - whether @settings set anything but `leaks`. */
bool sim_settings_exclude_gentle(const struct sim_settings *settings);
/* sim_settings_print - print the settings in the form that sim_settings_list takes. */
void sim_settings_print(const struct sim_settings *settings, FILE *file);

#endif
