/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CONFIG_ORIGIN_H
#define CONFIG_ORIGIN_H

#include "skein/config.h"

/*
 * The origin of an option's value, for a node whose options can also be set by the cluster. The
 * first of these values that exists takes effect:
 *
 *   1. a change at run time
 *   2. the cluster's value
 *   3. the node's own value (flag, environment variable, file, preset, default)
 *
 * Nothing here suspends. A name that is not in the option table is treated as an unset option.
 */

/*
 * A library's option takes this prefix if the program has an option of the same name. The library
 * still calls it by the short name: in presets, in the next two functions, and in config_is_given,
 * config_number, config_note_in_force and config_is_default.
 */
#define CONFIG_BUILTIN_PREFIX "skein-"

/* config_get_builtin - like skein_config_get. */
int config_get_builtin(const struct skein_config *config, const char *name,
                       struct skein_config_entry *out_entry) SKEIN_MUST_CHECK;
/* config_complain_builtin - like skein_config_complain. It prints each flag as it must be typed. */
void config_complain_builtin(struct skein_config *config, const char *why);

/*
 * config_is_given - whether the node's own value was set explicitly, even if it equals the default.
 * Within a schema's `check` callback, it refers to the values that are being checked.
 */
bool config_is_given(const struct skein_config *config, const char *name);
/* config_number - return the option's parsed value if its field has 4 or 8 bytes, otherwise 0. */
uint64_t config_number(const struct skein_config *config, const char *name);
/*
 * config_note_in_force - record that the program really uses @value for the option. If that differs
 * from config_number, listings show @value and @source instead of the configured value.
 */
void config_note_in_force(struct skein_config *config, const char *name, uint64_t value,
                          enum skein_config_source source);

/* config_is_default - whether the option has its default, regardless of config_note_in_force. */
bool config_is_default(const struct skein_config *config, const char *name);

/*
 * config_check_change - validate @change without applying it.
 * **Returns** what skein_config_set would.
 */
int config_check_change(struct skein_config *config, struct skein_setting change,
                        char out_why[512]) SKEIN_MUST_CHECK;
/*
 * config_set_cluster - set the cluster's value of a live option, or remove it with a NULL value and
 * a @change_id of 0. A new @change_id also discards the option's run-time override. A call with the
 * current @change_id does nothing.
 * **Returns** 0, or -SKEIN_EINVALID with the reason in @out_why.
 */
int config_set_cluster(struct skein_config *config, struct skein_setting change, uint64_t change_id,
                       char out_why[512]) SKEIN_MUST_CHECK;

struct config_cluster_state {
    uint64_t change_id; /* 0 if the cluster has no value */
    const char *value;
    /* The node's own value and its run-time override. Each is NULL unless it was set and differs
     * from `value` once parsed.
     */
    const char *own_value, *runtime_value;
};
/*
 * config_cluster_state - compare the cluster's value of the option at @index with the node's. The
 * texts are valid until the next change.
 */
struct config_cluster_state config_cluster_state(const struct skein_config *config, size_t index);

#endif
