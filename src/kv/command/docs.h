/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_DOCS_H
#define KV_DOCS_H

#include "kv/command/command.h"

/* What COMMAND DOCS and ACL CAT say about the commands. */

/*
 * The syntax lists the arguments: TOKEN is a keyword and name a value. [a b] is optional, <a b> is
 * a group, a|b is a choice within either, and a + behind an element repeats it.
 */
struct kv_doc {
    const char *name, *syntax, *summary;
};

/* kv_doc_find - NULL if the command has none. */
const struct kv_doc *kv_doc_find(const struct kv_command *command, const char **out_group);

#define KV_CATEGORY_COUNT 21u
extern const char *const kv_category_names[KV_CATEGORY_COUNT];
/* kv_category_find - its index, by name in any case; -1 if it is unknown. */
int kv_category_find(struct kv_arg name);
/* kv_command_categories - a bit for each index. */
uint32_t kv_command_categories(const struct kv_command *command);

#endif
