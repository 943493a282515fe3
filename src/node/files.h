/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NODE_FILES_H
#define NODE_FILES_H

#include "skein/config.h"

/*
 * Which files a node was started with (docs/design/membership.md). Any observer may see this,
 * so a file's tag depends on the node's private key too, and cannot be used to guess a password.
 * These suspend.
 */

#define NODE_FILES_BYTES 384
#define NODE_TAG_BYTES 17

/* node_files_tag - **Returns** false if either file cannot be read. */
bool node_files_tag(const char *key_path, const char *path, char out_tag[NODE_TAG_BYTES]);
/* node_files_describe - "REVISION users-file=TAG tls-cert=TAG", or "" without a @revision. */
void node_files_describe(const struct skein_config *config, const char *revision,
                         char out[NODE_FILES_BYTES]);

#endif
