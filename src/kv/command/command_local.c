/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/server/local.h"

#define ROW(NAME, ARITY, FLAGS, HANDLER)                                                 \
    {                                                                                    \
        .name = NAME, .arity = ARITY, .kind = KV_LOCAL, .flags = FLAGS, .local = HANDLER \
    }

const struct kv_command kv_local_commands[] = {
    ROW("acl", -2, "noscript loading stale", kv_local_acl),
    ROW("asking", 1, "fast", kv_local_asking),
    ROW("auth", -2, "noscript loading stale fast no_auth allow_busy", kv_local_auth),
    ROW("client", -2, "noscript loading stale", kv_local_client),
    ROW("cluster", -2, "loading stale", kv_local_cluster),
    ROW("command", -1, "loading stale", kv_local_command),
    ROW("config", -2, "admin noscript loading stale", kv_local_config),
    ROW("discard", 1, "noscript loading stale fast allow_busy", kv_local_discard),
    ROW("echo", 2, "loading stale fast", kv_local_echo),
    {"evalsha", -3, KV_LOCAL, "noscript stale no_mandatory_keys movablekeys",
     .local = kv_local_evalsha, .counts_keys = true},
    {"evalsha_ro", -3, KV_LOCAL, "readonly noscript stale no_mandatory_keys movablekeys",
     .local = kv_local_evalsha, .counts_keys = true},
    ROW("exec", 1, "noscript loading stale skip_slowlog", kv_local_exec),
    ROW("hello", -1, "noscript loading stale fast no_auth no_multi allow_busy", kv_local_hello),
    ROW("info", -1, "loading stale", kv_local_info),
    ROW("lastsave", 1, "loading stale fast", kv_local_lastsave),
    ROW("latency", -2, "admin noscript loading stale", kv_local_latency),
    ROW("module", -2, "noscript loading stale", kv_local_module),
    ROW("monitor", 1, "admin noscript loading stale no_multi", kv_local_monitor),
    ROW("multi", 1, "noscript loading stale fast allow_busy", kv_local_multi),
    ROW("ping", -1, "fast", kv_local_ping),
    ROW("psubscribe", -2, "pubsub noscript loading stale", kv_local_subscribe),
    ROW("pubsub", -2, "pubsub loading stale", kv_local_pubsub),
    ROW("punsubscribe", -1, "pubsub noscript loading stale", kv_local_unsubscribe),
    ROW("quit", -1, "noscript loading stale fast no_auth allow_busy", kv_local_quit),
    ROW("readonly", 1, "loading stale fast", kv_local_readonly),
    ROW("readwrite", 1, "loading stale fast", kv_local_readwrite),
    ROW("replconf", -1, "admin noscript loading stale", kv_local_replconf),
    ROW("reset", 1, "noscript loading stale fast no_auth allow_busy", kv_local_reset),
    ROW("role", 1, "noscript loading stale fast", kv_local_role),
    ROW("script", -2, "noscript", kv_local_script),
    ROW("select", 2, "loading stale fast", kv_local_select),
    ROW("sentinel", -2, "noscript loading stale", kv_local_sentinel),
    ROW("skein", -2, "admin noscript loading stale no_multi", kv_local_skein),
    ROW("slowlog", -2, "admin loading stale", kv_local_slowlog),
    {"ssubscribe", -2, KV_LOCAL, "pubsub noscript loading stale", 1, -1, 1,
     .local = kv_local_subscribe},
    ROW("subscribe", -2, "pubsub noscript loading stale", kv_local_subscribe),
    {"sunsubscribe", -1, KV_LOCAL, "pubsub noscript loading stale", 1, -1, 1,
     .local = kv_local_unsubscribe},
    ROW("sync", 1, "admin noscript no_multi", kv_local_sync),
    ROW("time", 1, "loading stale fast", kv_local_time),
    ROW("unsubscribe", -1, "pubsub noscript loading stale", kv_local_unsubscribe),
    ROW("unwatch", 1, "noscript loading stale fast allow_busy", kv_local_unwatch),
    ROW("wait", 3, "noscript", kv_local_wait),
    {"watch", -2, KV_LOCAL, "noscript loading stale fast allow_busy", 1, -1, 1,
     .local = kv_local_watch},
};
const size_t kv_local_command_count = BASE_COUNT_OF(kv_local_commands);
