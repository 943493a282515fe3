/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CONFIG_ORIGIN_H
#define CONFIG_ORIGIN_H

#include "skein/config.h"

/*
 * For a node, whose options are not all its own to decide. The first of these that exists counts:
 *
 *   a change at run time, the cluster's value, the node's own (flag, variable, file, preset,
 * default)
 *
 * Nothing here suspends. A name that the table lacks counts as an option that is unset.
 */

/* config_is_given - whether somebody has chosen the node's own value, even if it equals the
 * default. In a schema's `check`, it is about the values that are being checked. */
bool config_is_given(const struct skein_config *config, const char *name);
/* config_number - what the chosen text parses to, for a field of 4 or 8 bytes; otherwise 0. */
uint64_t config_number(const struct skein_config *config, const char *name);
/* config_note_in_force - have listings show @value and @source, unless config_number is @value. */
void config_note_in_force(struct skein_config *config, const char *name, uint64_t value,
                          enum skein_config_source source);

/* config_is_default - whether nobody has set the option, whatever value is noted as in force. */
bool config_is_default(const struct skein_config *config, const char *name);

/* config_check_change - **Returns** as skein_config_set would, and changes nothing. */
int config_check_change(struct skein_config *config, struct skein_setting change,
                        char out_why[512]) SKEIN_MUST_CHECK;
/* config_set_cluster - set the cluster's value of a live option, or remove it with NULL and 0. A
 * new
 * @change_id also ends a change at run time, and a known one does nothing.
 * **Returns** 0; -SKEIN_EINVALID with @out_why. */
int config_set_cluster(struct skein_config *config, struct skein_setting change, uint64_t change_id,
                       char out_why[512]) SKEIN_MUST_CHECK;

struct config_cluster_state {
    uint64_t change_id; /* 0: the cluster has no value */
    const char *value;
    /* Each is NULL unless it was given and means something else than `value`. */
    const char *own_value, *runtime_value;
};
/* config_cluster_state - of the option at @index. The texts are valid until the next change. */
struct config_cluster_state config_cluster_state(const struct skein_config *config, size_t index);

#endif
