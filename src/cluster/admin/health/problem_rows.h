/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The problems that a health verdict can list. The includer defines ROW.
 *
 *   ROW(kind, code, severity, page, description)
 *
 * Programs rely on the code, so it never changes. "make manual" copies the rows and their headings
 * to docs/store/health.md, with a link to the page that says what to do.
 */
/* clang-format off */

/* ---- Any cluster ---- */
ROW(UNAVAILABLE, "unavailable", CRITICAL, "recovery.md",
    "A Raft group has no leader or no working majority, as the answering node sees it.")
ROW(WAITING, "waiting", CRITICAL, "lost-cluster.md",
    "The cluster has not formed, or is waiting for nodes that have lost their disks. It is a "
    "warning while there is a leader.")
ROW(NO_REDUNDANCY, "no_redundancy", WARNING, "recovery.md#a-node-is-down",
    "One more failure would stop a Raft group, as it always would with one or two voters.")
ROW(NODE_DOWN, "node_down", WARNING, "recovery.md#a-node-is-down",
    "A node has been silent for 3 s. A data node is listed until it is drained, and as a notice if "
    "it has never started.")
ROW(ZONE_MAJORITY, "zone_majority", WARNING, "scaling.md#zones",
    "The nodes name at least three zones, but one zone has the majority of a Raft group. It is a "
    "notice if that group holds only the partition map.")
ROW(LINK_DOWN, "link_down", WARNING, "recovery.md#a-node-is-down",
    "A node is up, but another node has not heard from it for 3 s.")
ROW(UNRELIABLE, "unreliable", WARNING, "health.md#an-unreliable-node",
    "A node keeps hanging, is starved of CPU or loses packets, so it declines to lead. It is a "
    "notice once that has stopped.")
ROW(RELAY_DOWN, "relay_down", WARNING, "relays.md#when-a-relay-is-down",
    "A node is registered with no relay. It is a notice if the node has another relay.")
ROW(LOADING, "loading", WARNING, "health.md#a-node-that-is-loading",
    "A node is loading its data.")
ROW(UNDIALABLE, "undialable", WARNING, "recovery.md#a-node-is-down",
    "A node is running, but for 4 s another node could not open a TCP connection to its peer "
    "address. The cluster therefore cannot confirm that the node is up to date.")
ROW(BEHIND, "behind", WARNING, "recovery.md#a-node-stays-behind",
    "A replica cannot confirm that it has every committed write, or a member is over 5,000 log "
    "entries behind.")
ROW(RESERVED, "reserved", NOTICE, "operations.md#stopping-a-node",
    "A node is reserved for a stop, and counts as lost.")
ROW(JOIN_WAITS, "join_waits", NOTICE, "keys.md#a-node-that-waits",
    "A new node has waited for 3 s to be admitted with its ticket, or to become a voter. The "
    "message says why.")
ROW(CRASH, "crash", NOTICE, "crashes.md",
    "A node has crashed within a day.")
ROW(FATAL_ENTRY, "fatal_entry", WARNING, "crashes.md#a-fatal-entry",
    "A replica has halted at an entry that crashes its process.")
ROW(DISK_HUNG, "disk_hung", WARNING, "disks.md",
    "A node's log has completed no write for 5 s, though one is waiting.")
ROW(DISK_SLOW, "disk_slow", WARNING, "health.md#a-slow-disk",
    "For 5 s, a node's disk syncs have taken 500 ms each. Syncs of 50 ms also count if half of "
    "the other nodes sync five times as fast.")
ROW(DISK_SPACE, "disk_space", WARNING, "full.md",
    "Under 5 % and under 10 GiB of a node's disk are free.")
ROW(MEMORY, "memory", WARNING, "full.md",
    "A node uses over 90 % of its machine's memory, or has used up half of the reserve that it "
    "keeps below its memory limit.")
ROW(SNAPSHOT_SPACE, "snapshot_space", WARNING, "recovery.md#a-node-stays-behind",
    "A member stays behind, because its disk has no room for the snapshot that it needs.")
ROW(MEMORY_FRAGMENTED, "memory_fragmented", NOTICE, "limits.md#returning-memory",
    "For five minutes, a node's resident memory has been over twice its data plus 256 MiB.")
ROW(DISK_WASTED, "disk_wasted", NOTICE, "lmdb.md#the-size-of-the-file",
    "An LMDB file is mostly free pages, but cannot shrink, because it has too much data or the "
    "disk has too little free space.")
ROW(NOT_DURABLE, "not_durable", NOTICE, "sizing.md#disk",
    "A data directory is on tmpfs, ramfs, a RAM disk or a container's overlayfs, or is mounted "
    "with `nobarrier`. The node also logs that at its start.")
ROW(DIVERGED, "diverged", WARNING, "disks.md#replicas-that-differ",
    "A replica's data differs from its peers', or is damaged.")
ROW(REPLACED, "replaced", NOTICE, "disks.md#replicas-that-differ",
    "A replica that differed was given a peer's data in the last 24 hours.")
ROW(NODE_CHECK, "node_check", WARNING, "recovery.md",
    "A node is not ready, cannot write checkpoints, refuses writes for lack of memory or disk "
    "space, evicts data to stay within its memory limit, has trouble with credentials, or receives "
    "messages from another cluster.")
ROW(CLOCK_SKEW, "clock_skew", WARNING, "recovery.md#wrong-clocks",
    "A clock differs from the median by over 2 s.")
ROW(SETTING, "setting", WARNING, "configuration.md#settings-for-the-whole-cluster",
    "A node's option disagrees with the cluster's, or nodes differ in an option that should be "
    "equal. It is a notice unless it endangers data.")
ROW(LOGINS, "logins", WARNING, "access.md#whether-a-cluster-requires-logins",
    "Some nodes have a password and others have none. It is a notice for a node that has "
    "--allow-open-node.")
ROW(MIXED_VERSIONS, "mixed_versions", NOTICE, "upgrades.md",
    "An upgrade is unfinished.")

/* ---- Backups and history ---- */
ROW(BACKUP_OLD, "backup_old", WARNING, "backups.md#watch-them",
    "The last recorded backup is older than its limit.")
ROW(BACKUP_REFUSED, "backup_refused", WARNING, "backups.md#one-cluster-for-each-destination",
    "A bucket or folder belongs to another cluster, so this cluster's backups are not stored.")
ROW(SHIPPING_LAG, "shipping_lag", WARNING, "backups.md#watch-them",
    "The shipped history lags by over twice `BACKUP_MAX_LOSS_SECONDS`.")
ROW(SHIPPING_GAP, "shipping_gap", NOTICE, "history.md#when-shipping-is-disturbed",
    "Shipping had to begin again from a new backup in the last 24 hours.")
ROW(SHIPPING_DAMAGED, "shipping_damaged", WARNING, "history.md#when-shipping-is-disturbed",
    "A bucket or folder has lost pieces of the shipped history. It is a notice if the present can "
    "still be restored.")
ROW(REHEARSAL_FAILED, "rehearsal_failed", WARNING, "backups.md#rehearse-a-restore",
    "The last rehearsal of a restore has failed.")
ROW(ORPHANED_HISTORY, "orphaned_history", NOTICE, "history.md#the-bucket",
    "A bucket or folder has the history of a cluster from which this one was not restored.")
ROW(OLD_FILES, "old_files", NOTICE, "lost-cluster.md#disk-space",
    "A node keeps the files that a restore or a recovery has set aside.")
ROW(HISTORY_STOPPED, "history_stopped", WARNING, "history.md#what-is-kept",
    "A node should record its history, but cannot write it or has no disk space for it.")
ROW(HOLD_SHORTENED, "hold_shortened", NOTICE, "history.md#what-is-kept",
    "A node has deleted the oldest part of its held history, so that it can record new writes.")
ROW(NO_UNDO, "no_undo", NOTICE, "sizing.md#disk",
    "A node cannot keep the checkpoint that undoing writes requires, and no history is uploaded. A "
    "short history alone does not raise this notice.")

/* ---- With partitions ---- */
ROW(MISSING_COPIES, "missing_copies", WARNING, "scaling.md#growing-and-shrinking-a-cluster",
    "A partition has fewer current voters than `--replicas`, or the cluster has learners and none "
    "of them has a copy of the partition.")
ROW(NO_ROOM, "no_room", WARNING, "scaling.md#room",
    "A split, a repair, a drain or a move away from a full node is waiting for memory or disk "
    "space.")
ROW(SPLIT_ABORTS, "split_aborts", WARNING, "scaling.md#room",
    "Three splits in a row were aborted. The message has the last reason.")
ROW(LEARNER_VOTES, "learner_votes", WARNING, "scaling.md#learners",
    "A node that is now a learner still votes in some partitions, because no voter has replaced it "
    "yet.")
ROW(QUARANTINED, "quarantined", WARNING, "partitions-recovery.md#recovering-a-partition",
    "A node keeps quarantined replicas, because a recovery continued from another replica.")
ROW(PARTIAL_VIEW, "partial_view", NOTICE, "witnesses.md",
    "The answering node has no partition map (a witness never has one), so its health verdict and "
    "`CLUSTER` replies omit the partitions. Ask a node that holds data.")

/* ---- With discovery ---- */
ROW(WRONG_SECRET, "wrong_secret", WARNING, "cluster.md#discovery",
    "In the last 20 s, discovery has found a node with another secret or cluster name.")
ROW(DISCOVERY, "discovery", NOTICE, "cluster.md#discovery",
    "A source of `--discover` does not answer, or the leader runs without that flag.")
ROW(VOTERS_MISSING, "voters_missing", NOTICE, "cluster.md#spares-and-automatic-recovery",
    "Fewer members vote than `--expect` or `voters` asks for.")
ROW(STANDBY_UNUSABLE, "standby_unusable", WARNING, "cluster.md#spares-and-automatic-recovery",
    "A standby was asked to join 10 s ago and has not joined. It is a notice if a standby has "
    "failed in the last ten minutes, or is a witness where a node with data is needed.")
ROW(RECOVERY_WAITS, "recovery_waits", WARNING, "cluster.md#spares-and-automatic-recovery",
    "For 10 s the leader has refused a membership change that automatic recovery has requested.")

/* ---- A service of your own ---- */
ROW(SERVICE_FULL, "service_full", WARNING, "../library/services.md#memory-and-disk",
    "A service's node is short of memory or disk space, so writes that add data are refused.")
ROW(PARTIAL_TRANSACTION, "partial_transaction", WARNING, "../library/partitions.md#transactions",
    "Within the last day, a service has undone a command in the commit of a transaction, whose "
    "other commands stand. The message names the log entry.")
ROW(OLD_EDITION, "old_edition", NOTICE, "../library/upgrades.md#a-changed-rule",
    "An upgraded service has applied commands from an older edition (version of its rules) without "
    "checking the edition, so replicas may diverge.")
ROW(SLOW_CALLBACK, "slow_callback", NOTICE, "../library/tables.md",
    "A service's callback has blocked its node for over 500 ms within the last day. The message "
    "names the callback.")
ROW(TIMER_OVERDUE, "timer_overdue", WARNING, "../library/machines.md#timers",
    "A service's timer has been due for over 10 s, because its commands are stuck or far behind.")
ROW(HANDLERS_HELD, "handlers_held", WARNING, "../library/node.md#backups",
    "A service was restored as a test copy, so its handlers wait for `skein cluster "
    "start-handlers`.")
ROW(MESSAGES_IN_DOUBT, "messages_in_doubt", WARNING, "../library/node.md#backups",
    "Within the last day, a stale backup, a recovery or a load over existing data may have lost or "
    "repeated messages.")
ROW(MESSAGES_BACKLOG, "messages_backlog", WARNING, "health.md#messages-of-a-service",
    "A partition's messages take a quarter of `--outbox-bytes`, or one has waited for 15 minutes.")
ROW(MESSAGES_DELAYED, "messages_delayed", NOTICE, "health.md#messages-of-a-service",
    "A service's message has waited for over a minute.")
ROW(MESSAGES_FAILED, "messages_failed", NOTICE, "health.md#messages-of-a-service",
    "A service keeps messages that have failed permanently.")
ROW(UNFINISHED_LOAD, "unfinished_load", NOTICE, "../library/partitions.md#backups",
    "A backup is being loaded into a service, or its load was interrupted, so its timers wait.")
ROW(UNFINISHED_DROP, "unfinished_drop", WARNING,
    "../library/partitions.md#timers-migrations-and-scans",
    "A service's `drop` has run for over a minute after a split, so that partition's timers wait.")
ROW(UNREADABLE_VALUE, "unreadable_value", NOTICE, "../library/upgrades.md",
    "A write or a comparison of replicas has found a value that the service's program cannot "
    "decode.")
/* clang-format on */
