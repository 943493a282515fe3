/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The services that a node can be called for (peer/call.h). The includer defines ROW.
 *
 *   ROW(name, number, delivery, flags)
 *
 * The number is part of the wire format, so a new row takes the next one and goes last. The file in
 * a row's comment defines the formats of the request and the reply.
 */
/* clang-format off */

/* cluster/partition/report/local_report.c; a node that cannot be dialled is no spare copy */
ROW(PEER_REPLICAS, 0, PEER_IDEMPOTENT, PEER_APART)
/* cluster/partition/report/verify_call.c */
ROW(PEER_DIGEST, 1, PEER_IDEMPOTENT, 0)
/* cluster/partition/report/local_links.c; its purpose is to test the partitions' connection */
ROW(PEER_PRESENCE, 2, PEER_IDEMPOTENT, PEER_APART)
/* cluster/partition/planner/measure.c */
ROW(PEER_ROOM, 3, PEER_IDEMPOTENT, 0)
/* cluster/partition/report/halted.c */
ROW(PEER_HALTED, 4, PEER_IDEMPOTENT, 0)
ROW(PEER_HALTED_WRITES, 5, PEER_IDEMPOTENT, PEER_LARGE)
ROW(PEER_HALTED_RETRY, 6, PEER_IDEMPOTENT, 0)
/* cluster/history/serve.c */
ROW(PEER_HISTORY, 7, PEER_IDEMPOTENT, PEER_APART | PEER_LARGE)
/* cluster/admin/root_follow.c */
ROW(PEER_RULES, 8, PEER_IDEMPOTENT, PEER_LARGE)
/* node/versions.c */
ROW(PEER_VERSIONS, 9, PEER_IDEMPOTENT, PEER_LARGE)
/* cluster/admin/forward.c */
ROW(PEER_OPERATION, 10, PEER_AT_MOST_ONCE, PEER_LARGE)
ROW(PEER_OPERATION_STEP, 11, PEER_AT_MOST_ONCE, 0)
/* cluster/admin/peers.c */
ROW(PEER_NEWS, 12, PEER_ONE_WAY, 0)
/* node/departure.c */
ROW(PEER_DEPARTURE, 13, PEER_ONE_WAY, 0)
/* The requests of the program that runs the node, which tells them apart by their first byte. */
ROW(PEER_PROGRAM, 14, PEER_AT_MOST_ONCE, 0)
/* cluster/admin/root.c; after a failure, the caller of this and the next asks another member */
ROW(PEER_REGISTRY, 15, PEER_AT_MOST_ONCE, PEER_APART | PEER_LARGE)
/* cluster/partition/map/agent.c; a node that the partitions cannot reach must not count as up */
ROW(PEER_POLL, 16, PEER_AT_MOST_ONCE, PEER_APART | PEER_LARGE)
