/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The figures that a node reports about itself (peer/report.h). The includer defines ROW.
 *
 *   ROW(figure, name, number, section, type, pace, display)
 *
 *   name     Its name in the management API.
 *   number   Its number on the wire. Give a new row the next one, and never reuse a number.
 *   section  Who measures it and who receives it (enum report_section).
 *   type     NUMBER is never negative, FLAG is true while it is present, TEXT is UTF-8, and JSON
 *            is the text of a list or a record. Any figure may be absent.
 *   pace     A change of a STEADY figure is sent at once. A figure that DRIFTS changes even on an
 *            idle node, so it is sent only with the next report.
 *   display  get-cluster and its schema have the SHOWN figures of each node, in this order, and
 * they are null without a current report. A KEPT figure is still shown when the report is out of
 * date. A HIDDEN figure is only for code, such as the health checks.
 *
 * A JSON figure that is displayed is a list, and a last column names the schema of its items.
 */
/* clang-format off */

/* ---- What the status shows ---- */
ROW(URL, "url", 1, STATUS, TEXT, STEADY, KEPT)
ROW(VERSION, "version", 2, STATUS, TEXT, STEADY, KEPT)
ROW(CERTIFICATES, "certificates", 3, STATUS, JSON, STEADY, KEPT, "Certificate")
ROW(FILES, "files", 4, STATUS, TEXT, STEADY, KEPT)
ROW(REQUESTS_PER_SECOND, "requests_per_second", 5, STATUS, NUMBER, STEADY, SHOWN)
ROW(P50_US, "p50_us", 6, STATUS, NUMBER, STEADY, SHOWN)
ROW(P99_US, "p99_us", 7, STATUS, NUMBER, STEADY, SHOWN)
ROW(P999_US, "p999_us", 8, STATUS, NUMBER, STEADY, SHOWN)
ROW(KEYS, "keys", 9, STATUS, NUMBER, STEADY, SHOWN)
ROW(MEMORY_BYTES, "memory_bytes", 10, STATUS, NUMBER, DRIFTS, SHOWN)
ROW(MEMORY_TOTAL_BYTES, "memory_total_bytes", 11, STATUS, NUMBER, STEADY, SHOWN)
ROW(DISK_FREE_BYTES, "disk_free_bytes", 12, STATUS, NUMBER, DRIFTS, SHOWN)
ROW(DISK_TOTAL_BYTES, "disk_total_bytes", 13, STATUS, NUMBER, STEADY, SHOWN)
ROW(UPTIME_SECONDS, "uptime_seconds", 14, STATUS, NUMBER, DRIFTS, SHOWN)
ROW(COPY_LAG_SECONDS, "copy_lag_seconds", 15, STATUS, NUMBER, STEADY, SHOWN)
ROW(TRANSACTIONS, "transactions", 16, STATUS, NUMBER, STEADY, SHOWN)
ROW(TRANSACTIONS_PER_SECOND, "transactions_per_second", 17, STATUS, NUMBER, STEADY, SHOWN)
ROW(CONFLICTS, "conflicts", 18, STATUS, NUMBER, STEADY, SHOWN)
ROW(CONFLICTS_PER_SECOND, "conflicts_per_second", 19, STATUS, NUMBER, STEADY, SHOWN)
ROW(MESSAGES_WAITING, "messages_waiting", 72, STATUS, NUMBER, STEADY, SHOWN)
ROW(MESSAGES_LATER, "messages_later", 73, STATUS, NUMBER, STEADY, SHOWN)
ROW(MESSAGES_FAILED, "messages_failed", 74, STATUS, NUMBER, STEADY, SHOWN)
ROW(MESSAGE_AGE_SECONDS, "message_age_seconds", 75, STATUS, NUMBER, STEADY, SHOWN)

/* ---- The node's state and work ---- */
ROW(PHASE, "phase", 20, STATUS, TEXT, STEADY, HIDDEN)
ROW(APPLIED_INDEX, "applied_index", 21, STATUS, NUMBER, STEADY, HIDDEN)
ROW(WALL_MS, "wall_ms", 22, STATUS, NUMBER, DRIFTS, HIDDEN)
ROW(PARTITIONED, "partitioned", 23, STATUS, FLAG, STEADY, HIDDEN)
ROW(ZONE, "zone", 24, STATUS, TEXT, STEADY, HIDDEN)
ROW(WORK, "work", 25, STATUS, JSON, STEADY, HIDDEN)
ROW(SLOW_COMMANDS, "slow_commands", 26, STATUS, JSON, STEADY, HIDDEN)
ROW(CONTENDED_KEYS, "contended_keys", 27, STATUS, JSON, STEADY, HIDDEN)

/* ---- Its problems ---- */
ROW(UNREADY, "unready", 28, STATUS, FLAG, STEADY, HIDDEN)
ROW(TROUBLES, "troubles", 29, STATUS, JSON, STEADY, HIDDEN)
ROW(SERVICE_PROBLEMS, "service_problems", 30, STATUS, JSON, STEADY, HIDDEN)
ROW(CRASH, "crash", 31, STATUS, JSON, STEADY, HIDDEN)
ROW(HALTED, "halted", 32, STATUS, JSON, STEADY, HIDDEN)
ROW(IS_UNRELIABLE, "is_unreliable", 33, STATUS, FLAG, STEADY, HIDDEN)
ROW(UNRELIABLE_SECONDS, "unreliable_seconds", 34, STATUS, NUMBER, STEADY, HIDDEN)

/* ---- Its memory and disk ---- */
ROW(REACHED_LIMIT_MIB, "reached_limit_mib", 35, STATUS, NUMBER, STEADY, HIDDEN)
ROW(FRAGMENTED, "fragmented", 36, STATUS, JSON, STEADY, HIDDEN)
ROW(SYNC_US, "sync_us", 37, STATUS, NUMBER, STEADY, HIDDEN)
ROW(SYNC_IS_SLOW, "sync_is_slow", 38, STATUS, FLAG, STEADY, HIDDEN)
ROW(DISK_STALL_SECONDS, "disk_stall_seconds", 39, STATUS, NUMBER, STEADY, HIDDEN)
ROW(SNAPSHOT_MISSING_MIB, "snapshot_missing_mib", 40, STATUS, NUMBER, STEADY, HIDDEN)
ROW(WASTED_MIB, "wasted_mib", 41, STATUS, NUMBER, STEADY, HIDDEN)
ROW(REPLACED_BYTES, "replaced_bytes", 42, STATUS, NUMBER, STEADY, HIDDEN)
ROW(STORAGE_RISK, "storage_risk", 43, STATUS, JSON, STEADY, HIDDEN)
ROW(HISTORY_TROUBLE, "history_trouble", 44, STATUS, TEXT, STEADY, HIDDEN)
ROW(HISTORY_WANTED_MIB, "history_wanted_mib", 45, STATUS, NUMBER, STEADY, HIDDEN)
ROW(HISTORY_GIVEN_UP_MIB, "history_given_up_mib", 46, STATUS, NUMBER, STEADY, HIDDEN)

/* ---- What it sees of other nodes ---- */
ROW(LAG, "lag", 47, STATUS, JSON, STEADY, HIDDEN)
ROW(SILENT, "silent", 48, STATUS, JSON, STEADY, HIDDEN)
ROW(UNDIALABLE, "undialable", 49, STATUS, JSON, STEADY, HIDDEN)
ROW(PATHS, "paths", 50, STATUS, JSON, STEADY, HIDDEN)
ROW(RELAYS, "relays", 51, STATUS, JSON, STEADY, HIDDEN)
ROW(JOINING, "joining", 52, STATUS, JSON, STEADY, HIDDEN)
ROW(DISCOVERY, "discovery", 53, STATUS, JSON, STEADY, HIDDEN)

/* ---- Its access rules and settings ---- */
ROW(ANONYMOUS, "anonymous", 54, STATUS, TEXT, STEADY, HIDDEN)
ROW(GUARD, "guard", 55, STATUS, TEXT, STEADY, HIDDEN)
ROW(LOGINS_REQUIRED, "logins_required", 56, STATUS, FLAG, STEADY, HIDDEN)
ROW(CLOSED, "closed", 57, STATUS, FLAG, STEADY, HIDDEN)
ROW(UNIFORM, "uniform", 58, STATUS, JSON, STEADY, HIDDEN)
ROW(SETTINGS, "settings", 59, STATUS, JSON, STEADY, HIDDEN)
ROW(SETTING_CONFLICTS, "setting_conflicts", 60, STATUS, JSON, STEADY, HIDDEN)

/* ---- What limits other nodes' writes (peer/shortage.h) ---- */
ROW(SHORTAGE, "shortage", 61, SHORTAGE, NUMBER, STEADY, HIDDEN)
ROW(ROOM_BYTES, "room_bytes", 62, SHORTAGE, NUMBER, STEADY, HIDDEN)

/* ---- Its space for more data (cluster/partition/planner/room.h) ---- */
ROW(IS_ON_DISK, "is_on_disk", 63, SPACE, FLAG, STEADY, HIDDEN)
ROW(DIVIDES, "divides", 64, SPACE, FLAG, STEADY, HIDDEN)
ROW(EVICTS, "evicts", 65, SPACE, FLAG, STEADY, HIDDEN)
ROW(STORED_PERCENT, "stored_percent", 66, SPACE, NUMBER, DRIFTS, HIDDEN)
ROW(HELD_BYTES, "held_bytes", 67, SPACE, NUMBER, DRIFTS, HIDDEN)
ROW(LIMIT_BYTES, "limit_bytes", 68, SPACE, NUMBER, STEADY, HIDDEN)
ROW(SPARE_MEMORY_BYTES, "spare_memory_bytes", 69, SPACE, NUMBER, DRIFTS, HIDDEN)
ROW(SPARE_DISK_BYTES, "spare_disk_bytes", 70, SPACE, NUMBER, DRIFTS, HIDDEN)
ROW(WRITABLE_BYTES, "writable_bytes", 71, SPACE, NUMBER, DRIFTS, HIDDEN)

/* clang-format on */
