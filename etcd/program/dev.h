/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ETCD_PROGRAM_DEV_H
#define ETCD_PROGRAM_DEV_H

/* etcd_dev_main - `skein-etcd dev`, with the arguments after "dev". Returns the exit status. */
int etcd_dev_main(int argc, char **argv);

#endif
