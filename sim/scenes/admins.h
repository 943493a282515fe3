/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_SCENES_ADMINS_H
#define SIM_SCENES_ADMINS_H

#include "cluster/admin/internal.h"
#include "sim/scenes/replicas.h"

/* The management API, for admin*.c and data_node.c. Texts have ' in place of ". */

/* admins_prepare - put JSON on the checked heap, and fix the resources that nodes report. */
void admins_prepare(void);
/* admins_open - the API of replicas[@node]. @options may be NULL. */
struct skein_admin *admins_open(uint32_t node, const struct skein_admin_options *options);
/* admins_json - **Returns** the formatted object. */
json_t *admins_json(const char *format, ...) __attribute__((format(printf, 1, 2)));
/* admins_begin - an authorized call of @operation. **Ownership**: admin_call_deinit. */
void admins_begin(struct skein_admin *admin, struct admin_call *out_call, const char *operation);
/* admins_call - run "OPERATION NAME=VALUE..." as SKEIN API does for an admin. **Returns** the
 * reply, until the next call ends. */
const char *admins_call(struct skein_admin *admin, const char *line);

void admins_expect(const char *file, int line, const char *reply, const char *part, bool is_there);
#define SAYS(admin, line, part) \
    admins_expect(__FILE__, __LINE__, admins_call(admin, line), part, true)
#define OMITS(admin, line, part) \
    admins_expect(__FILE__, __LINE__, admins_call(admin, line), part, false)

#endif
