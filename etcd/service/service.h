/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ETCD_SERVICE_SERVICE_H
#define ETCD_SERVICE_SERVICE_H

#include "skein/node.h"

/* skein-etcd as the service of one node. It has no globals, so a simulation can open several. */

struct etcd_server;
struct etcd_service;

/* etcd_service_main - the program `skein-etcd` without a command; see skein_node_main. */
int etcd_service_main(int argc, char **argv);

/* etcd_service_open, etcd_service_close - like skein_node_open and skein_node_close. */
int etcd_service_open(struct etcd_service **out_service, int argc, char **argv,
                      char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;
void etcd_service_close(struct etcd_service *service);

struct skein_node *etcd_service_node(struct etcd_service *service);
/* etcd_service_server - for calls through a transport of your own, which must end before
 * etcd_service_close. */
struct etcd_server *etcd_service_server(struct etcd_service *service);

#endif
