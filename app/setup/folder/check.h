/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_FOLDER_CHECK_H
#define APP_FOLDER_CHECK_H

#include "app/setup/folder/folder.h"

/* Whether a machine's files will work, and whether they do. Both need a fiber. */

/* check_files - print what would stop the node or its clients, and warn of unknown variables.
 * **Returns** false if there is more than a warning. */
bool check_files(const struct folder *folder, const struct folder_machine *machine);

/* check_login - log in to the node as an application does, with the folder's credentials for one.
 * @has_new_files: while passwords change, it must accept the new one too.
 * **Returns** false with @out_why, also if there are no such credentials. */
bool check_login(const struct folder *folder, const struct folder_machine *machine,
                 bool has_new_files, struct folder_text *out_why);

#endif
