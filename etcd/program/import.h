/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ETCD_PROGRAM_IMPORT_H
#define ETCD_PROGRAM_IMPORT_H

/* etcd_import_main - `skein-etcd import`, with the arguments after that. Returns the exit status.
 */
int etcd_import_main(int argc, char **argv);

#endif
