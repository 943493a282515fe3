/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_FOLDER_REVISION_H
#define APP_FOLDER_REVISION_H

#include "app/setup/folder/folder.h"

/*
 * Whether a copy of the folder has every change that the cluster runs.
 *
 * Each state of a machine's files gets a revision, NUMBER-DIGEST. It travels in the machine's
 * variables, the node reports it, and the folder lists all that it has had. A revision that a node
 * runs and the folder has never had was made in another copy.
 *
 * The files of the backups have revisions too, as the node FOLDER_BACKUPS. Their machine may run no
 * node, so the cluster keeps a record of the newest.
 *
 * @running is what a node reports (node/files.h), or "". Errors are reported as in folder.h, and
 * everything needs a fiber.
 */

/* revision_stamp - give a new revision to each machine whose files have changed. */
bool revision_stamp(const struct folder *folder);
/* revision_prepare - the same for a node that is about to get its files. @differs: it runs others,
 * whatever its revision says, because they were edited and copied by hand. */
bool revision_prepare(const struct folder *folder, uint32_t node, const char *running,
                      bool differs);
/* revision_is_foreign - whether the node runs a revision that this folder has never had. */
bool revision_is_foreign(const struct folder *folder, uint32_t node, const char *running);
/* revision_is_lacking - whether it is proven that the folder lacks a change of this node. */
bool revision_is_lacking(const struct folder *folder, uint32_t node, const char *running);
/* revision_lacks_edit - the same for files that are known to differ from the folder's. That is an
 * edit by hand elsewhere, unless the folder has had their revision and has changed since. */
bool revision_lacks_edit(const struct folder *folder, uint32_t node, const char *running);
/* revision_variable - the name of the variable that has the revision. */
struct folder_text revision_variable(const struct folder *folder, uint32_t node);
/* revision_refuse - say so, and what to do. **Returns** false. */
bool revision_refuse(const struct folder *folder, uint32_t node);

/* ---- served.c: the folder beside @view, a result of get-cluster or NULL ---- */

/* served_node - a member or a data node, or NULL. */
json_t *served_node(const json_t *view, int64_t node);
/* served_place - where the machine stands in --connect, or -1. */
int served_place(const struct nodes *nodes, const char *host);
/* served_add_options - ask each node for its options and files, inside nodes_run. */
void served_add_options(const struct nodes *nodes, json_t *view);
/* served_lacks_backups - whether the folder lacks a change of the backups' files. */
bool served_lacks_backups(const struct folder *folder, const json_t *view);
/* served_find_lacking - a node of the folder for which revision_is_lacking, or 0. */
uint32_t served_find_lacking(const struct folder *folder, const json_t *view);
/* served_compare - a line for each difference, without secrets. **Ownership**: lines_deinit. */
struct lines served_compare(const struct folder *folder, uint32_t node, const json_t *view);
/* served_prepare - revision_prepare for all machines. A change that was lacking no longer is. */
bool served_prepare(const struct folder *folder, const json_t *view);

#endif
