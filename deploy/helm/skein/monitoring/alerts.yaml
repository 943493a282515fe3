# SPDX-License-Identifier: Apache-2.0
# Prometheus alert rules; see docs/store/monitoring.md. Each cluster is a job whose name begins with
# "skein". The chart replaces that matcher, so write it the same way in every selector.
#
# A member that is cut off reports the worst about the others. Most rules for a whole cluster
# therefore take the most favourable report.
groups:
  - name: skein
    rules:
      - alert: SkeinDown
        expr: max by (namespace, job) (up{job=~"skein.*"}) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "No node of {{ $labels.job }} answers Prometheus"
          description: >-
            Run `skein status`. If the cluster serves, Prometheus has lost its route or its token
            has expired, and the other alerts cannot fire until you repair that. Otherwise read the
            last line of each node's log, which names the cause, and start the nodes. Empty no data
            directory.

      - alert: SkeinUnavailable
        expr: min by (namespace, job) (skein_cluster_health{job=~"skein.*"}) == 2
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Some or all keys of {{ $labels.job }} are unavailable"
          description: >-
            Every member that answers finds a Raft group without a working majority. `skein status`
            names the missing nodes. Bring them back with their disks, and the cluster resumes
            without loss. Only if they are lost permanently, follow "When something is wrong" in the
            manual, which may cost acknowledged writes.

      - alert: SkeinWritesRefused
        expr: max by (namespace, job) (skein_kv_shortage{job=~"skein.*"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} refuses writes for lack of memory or disk space"
          description: >-
            Clients get OOM or NOSPACE, while reads and deletes go on. `skein status` names the node
            and what it lacks. Delete keys, enlarge the disk, or run `skein cluster set maxmemory
            SIZE` if the machines have twice that memory. Writes then resume by themselves.

      - alert: SkeinCommandsFailing
        expr: |-
          rate(skein_kv_batches_failed_total{job=~"skein.*"}[2m])
          / rate(skein_kv_batches_total{job=~"skein.*"}[2m]) > 0.05
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Over 5 % of the requests to {{ $labels.instance }} fail"
          description: >-
            Clients get errors such as NOLEADER, UNKNOWN or BUSY. If only this node is affected, it
            is probably cut off from the others, so send its clients elsewhere and check its
            network. If all are, and `skein status` finds nothing, the cluster is overloaded: lower
            the load, or add partitions and nodes.

      - alert: SkeinNodeDown
        expr: up{job=~"skein.*"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer Prometheus"
          description: >-
            Start the node. If it has exited, the last line of its log names the cause and the fix.
            If its machine is lost, replace it with `skein cluster replace`. If you have removed it
            on purpose, remove it from Prometheus too. Meanwhile, stop no other node unless `skein
            cluster can-stop` agrees.

      - alert: SkeinNodeRestarting
        expr: changes(process_start_time_seconds{job=~"skein.*"}[30m]) > 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps restarting"
          description: >-
            Read the end of the log of its previous run. If that names no cause, the kernel has
            probably killed the process for lack of memory: raise its limit, or lower --maxmemory to
            under half of the limit.

      - alert: SkeinNoRedundancy
        expr: |-
          max by (namespace, job) (skein_cluster_failures_tolerated{job=~"skein.*"}) == 0
          and max by (namespace, job) (skein_replica_members{job=~"skein.*"}) > 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "One more failure would stop {{ $labels.job }}"
          description: >-
            Pause all maintenance, and run `skein status`. Bring back or replace the voter that is
            down or behind. If all nodes are well, the cluster has fewer than three voters or
            copies: add a node, or run `skein cluster rebalance --replicas 3`.

      - alert: SkeinCopiesMissing
        expr: min by (namespace, job) (skein_cluster_missing_copies{job=~"skein.*"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} lacks {{ $value }} copies"
          description: >-
            Some voting replicas do not have every acknowledged write, and `skein cluster
            partitions` lists them. If their lag is falling, a copy is under way, which a higher
            --snapshot-bytes-per-second may speed up. Otherwise start their node, or add a node and
            drain the lost one.

      - alert: SkeinCopyLagging
        expr: |-
          skein_copy_lag_seconds{job=~"skein.*"} > 60
          or skein_copy_lag_seconds{job=~"skein.*"} < 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The copy on {{ $labels.instance }} is behind"
          description: >-
            This learner or read replica is over a minute behind, or has not caught up since it
            started. Writes do not wait for it, but a take-over by its region would lose what it
            lacks. `skein cluster partitions` shows whether its lag is falling. If not, check its
            disk, and whether its link to the voters can carry the rate of writes.

      - alert: SkeinDegraded
        expr: max by (namespace, job) (skein_cluster_health{job=~"skein.*"}) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has a lasting problem"
          description: >-
            Run `skein status`, which names each problem and its fix. This alert also covers those
            that have no alert of their own, such as a broken link between two nodes, a hung disk or
            a password file that cannot be reloaded.

      - alert: SkeinLeaderUnstable
        expr: |-
          max by (namespace, job) (
            changes(skein_replica_term{job=~"skein.*"}[15m])
            or changes(skein_partition_term{job=~"skein.*"}[15m]))
          > 5 + 3 * sum by (namespace, job) (changes(process_start_time_seconds{job=~"skein.*"}[15m]))
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} holds more elections than restarts explain"
          description: >-
            Each election pauses writes. Look for lost packets between the nodes, a slow disk, and a
            throttled or overloaded CPU, which shows as stalls on the dashboard. If such pauses are
            normal where the cluster runs, raise --election-ticks on every node.

      - alert: SkeinMemoryFilling
        expr: |-
          skein_kv_memory_bytes{job=~"skein.*"} / (skein_kv_maxmemory_bytes{job=~"skein.*"} > 0) > 0.85
          unless skein_kv_table_file_bytes{job=~"skein.*"}
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The keys on {{ $labels.instance }} take over 85 % of --maxmemory"
          description: >-
            At the limit, the whole cluster refuses writes that add data. Delete keys, add memory,
            or spread the keys over more nodes with partitions. A cache with an eviction policy is
            meant to be full, so disable this alert there.

      - alert: SkeinDiskFilling
        expr: |-
          skein_host_disk_free_bytes{job=~"skein.*"} / skein_host_disk_bytes{job=~"skein.*"} < 0.15
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Under 15 % of the disk of {{ $labels.instance }} is free"
          description: >-
            The cluster refuses writes once a voter has no room for its next checkpoint. Enlarge the
            disk to three times the data, or move the files in the data directory's folder `backups`
            elsewhere. Never delete log segments or checkpoints.

      - alert: SkeinDiskSlow
        expr: |-
          rate(skein_wal_sync_seconds_sum{job=~"skein.*"}[5m])
          / rate(skein_wal_sync_seconds_count{job=~"skein.*"}[5m]) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A durable write on {{ $labels.instance }} takes over 100 ms"
          description: >-
            Every write waits for the disks of a majority. Look for another program that uses this
            disk, a cloud volume at its limit of operations, or errors in the kernel's log. `skein
            cluster stepdown NODE` moves leadership away while you repair it.

      - alert: SkeinCheckpointFailing
        expr: |-
          skein_replica_checkpoint_failing{job=~"skein.*"} > 0
          or max without (partition) (skein_partition_checkpoint_failing{job=~"skein.*"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot write checkpoints"
          description: >-
            No data is lost, but the write-ahead log grows until a checkpoint succeeds. The node's
            log names the error, which is usually a full disk. The node tries again by itself, and
            `skein api take-snapshot` tries at once.

      - alert: SkeinCorruption
        expr: |-
          increase(skein_wal_scrub_findings_total{job=~"skein.*"}[1h]) > 0
          or increase(skein_replica_scrub_findings_total{job=~"skein.*"}[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} has corrupted data"
          description: >-
            The node has found a wrong checksum in a file, and replaces that file by writing a new
            checkpoint. A disk that does this once is likely to do it again. Take a backup, check
            the kernel's log and the disk's health, and replace the disk when `skein cluster
            can-stop` agrees.

      - alert: SkeinReplicasDiffer
        expr: |-
          max by (namespace, job) (skein_cluster_diverged_replicas{job=~"skein.*"}) > 0
          or max by (namespace, job) (increase(skein_cluster_replaced_replicas_total{job=~"skein.*"}[1h])) > 0
          or max by (namespace, job) (increase(skein_replica_states_replaced_total{job=~"skein.*"}[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: "A replica of {{ $labels.job }} has had other data than its peers"
          description: >-
            A replica differs from the majority or has a damaged value, and may have given wrong
            replies. The cluster gives it a peer's data when that is safe. `skein status` and
            `skein events` name the node. Check its memory and its disk, and replace it if that
            happens again.

      - alert: SkeinClockSkew
        expr: min by (namespace, job) (skein_cluster_clock_skew_seconds{job=~"skein.*"}) > 2
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The clocks of {{ $labels.job }} differ by {{ $value | humanizeDuration }}"
          description: >-
            Reads and writes stay correct, but keys may expire early or late. `skein status` names
            the node whose clock differs from the others. Repair the time synchronization of its
            machine.

      - alert: SkeinMixedVersions
        expr: max by (namespace, job) (skein_cluster_versions{job=~"skein.*"}) > 1
        for: 4h
        labels: {severity: warning}
        annotations:
          summary: "An upgrade of {{ $labels.job }} is unfinished"
          description: >-
            New commands fail with NOTYET until every node has the new version. `skein status` lists
            the versions. Upgrade the remaining nodes one at a time, each after `skein cluster
            can-stop NODE --wait`.

      - alert: SkeinBackupOld
        expr: |-
          min by (namespace, job) (skein_cluster_backup_age_seconds{job=~"skein.*"})
          > max by (namespace, job) (skein_cluster_backup_max_age_seconds{job=~"skein.*"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The newest backup of {{ $labels.job }} is {{ $value | humanizeDuration }} old"
          description: >-
            The backup has not run, or has failed before its upload was complete. Read the log of
            the unit skein-snapshot or of the CronJob's last pod, correct the cause, and run it
            again. Changed credentials and full storage are the usual causes.

      - alert: SkeinShippingStalled
        expr: |-
          min by (namespace, job) (skein_cluster_shipping_lag_seconds{job=~"skein.*"})
          > max by (namespace, job) (skein_cluster_shipping_max_lag_seconds{job=~"skein.*"})
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The last {{ $value | humanizeDuration }} of {{ $labels.job }} are not shipped"
          description: >-
            These writes would be lost with the machines. Read the log of the unit skein-ship or of
            the pod that ships, and correct the cause while the nodes still keep that history. If
            you have ended shipping, run `skein cluster record-shipping 0`.

      - alert: SkeinShippingGap
        expr: max by (namespace, job) (skein_cluster_shipping_gap_seconds{job=~"skein.*"}) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizeDuration }} of {{ $labels.job }} cannot be restored"
          description: >-
            The nodes dropped some history before it was shipped, and shipping began again from a
            new backup. `skein backup list` lists what can be restored. If the upload is too slow
            or often stalls, let the nodes keep more history. This alert ends after a day.

      - alert: SkeinShippingDamaged
        expr: max by (namespace, job) (skein_cluster_shipping_damaged_places{job=~"skein.*"}) > 0
        labels: {severity: warning}
        annotations:
          summary: "Pieces of the shipped history of {{ $labels.job }} have gone"
          description: >-
            Something other than the shipper has removed files, usually a lifecycle rule of the
            bucket. `skein status` names the place, and `skein backup list` lists what can still be
            restored. The shipper stores a new backup if the present needs one.

      - alert: SkeinRehearsalFailed
        expr: max by (namespace, job) (skein_cluster_rehearsal_failed_places{job=~"skein.*"}) > 0
        labels: {severity: warning}
        annotations:
          summary: "A trial restore of {{ $labels.job }} has failed"
          description: >-
            A real restore would fail in the same way. Run `skein backup rehearse`, which names the
            file or the key, and correct that. This alert ends when a rehearsal succeeds.

      - alert: SkeinHistoryStopped
        expr: skein_history_stopped{job=~"skein.*"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not record its history"
          description: >-
            Unless another replica records them, these writes can be neither undone nor shipped.
            `skein status` names the cause, which is usually a full disk or a hold that has used up
            the budget.

      - alert: SkeinNoUndo
        expr: skein_history_without_undo{job=~"skein.*"} > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} could not undo a mistake"
          description: >-
            The node cannot keep an earlier checkpoint, and the history is not shipped. `skein
            status` says how much room it needs. Provide that, or run `skein backup ship`.

      - alert: SkeinNeverBackedUp
        expr: |-
          count by (namespace, job) (skein_cluster_health{job=~"skein.*"})
          unless count by (namespace, job) (skein_cluster_backup_age_seconds{job=~"skein.*"})
        for: 26h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has recorded no backup"
          description: >-
            Replication does not protect against a wrong FLUSHALL. Set up skein backup, or read its
            log if you have done so. A script of your own must end with `skein cluster
            record-backup`. Disable this alert if the data needs no backup.

      - alert: SkeinCertificateExpiring
        expr: |-
          skein_kv_tls_certificate_expiry_seconds{job=~"skein.*"} - time() < 7 * 86400
          or min without (port) (skein_tls_certificate_expiry_seconds{job=~"skein.*"}) - time() < 7 * 86400
          or skein_admin_tls_certificate_expiry_seconds{job=~"skein.*"} - time() < 7 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A certificate of {{ $labels.instance }} expires within a week"
          description: >-
            Clients cannot connect after that. Replace the certificate's files, which the node reads
            every second; under the systemd unit, also restart the node. If you have renewed it
            already, search the node's log for "cannot reload".

      - alert: SkeinClientsRefused
        expr: increase(skein_kv_connections_refused_total{job=~"skein.*"}[5m]) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses connections"
          description: >-
            The node has reached --clients-max, or lacks memory for more clients. `CLIENT LIST`
            shows whether an application leaks connections. If all are needed, run `skein cluster
            set clients-max N`, and check the process's limit of open files.

      - alert: SkeinLoginsFailing
        expr: increase(skein_kv_auth_failures_total{job=~"skein.*"}[5m]) > 20
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Logins to {{ $labels.instance }} keep failing"
          description: >-
            An application has an outdated password or token, or somebody is guessing. `ACL LOG` on
            this node shows the users and addresses. Correct the application, or block the address.

  # The rules above hold for skein-etcd too, except those on skein_kv_ series. These take their place.
  - name: skein-etcd
    rules:
      - alert: SkeinEtcdWritesRefused
        expr: |-
          max by (namespace, job) (skein_etcd_alarm{job=~"skein.*"}) > 0
          or sum by (namespace, job) (increase(skein_etcd_no_space_total{job=~"skein.*"}[1m])) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} refuses writes"
          description: >-
            `etcdctl alarm list` names the alarm. For NOSPACE, delete keys or run `skein cluster set
            quota-bytes SIZE`, and writes resume by themselves. An alarm that an operator has raised
            ends with `etcdctl alarm disarm`. If `skein status` names a node's memory limit or its
            disk, enlarge that instead of the quota.

      - alert: SkeinEtcdCallsFailing
        expr: |-
          sum without (grpc_code, grpc_method, grpc_service) (rate(grpc_server_handled_total{
            job=~"skein.*", grpc_type="unary", grpc_code=~"Unavailable|DeadlineExceeded|DataLoss"}[2m]))
          / sum without (grpc_code, grpc_method, grpc_service) (rate(grpc_server_handled_total{
            job=~"skein.*", grpc_type="unary"}[2m])) > 0.05
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Over 5 % of the calls to {{ $labels.instance }} fail"
          description: >-
            Clients get Unavailable, or run out of time. If only this node is affected, it is
            probably cut off from the others, so check its network. If all are, `skein status` names
            the cause, such as a lost majority or an unfinished import.

      - alert: SkeinEtcdQuotaFilling
        expr: |-
          max by (namespace, job) (skein_etcd_live_bytes{job=~"skein.*"}
            / (skein_etcd_quota_bytes{job=~"skein.*"} > 0)) > 0.85
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The keys of {{ $labels.job }} take over 85 % of the quota"
          description: >-
            At the quota, writes that add bytes are refused. History does not count, so compacting
            does not help. Delete keys, or run `skein cluster set quota-bytes SIZE` if the nodes
            have the memory. A quota below that setting follows from their memory limit.

      - alert: SkeinEtcdWritesSlow
        expr: |-
          histogram_quantile(0.99, rate(skein_node_request_seconds_bucket{
            job=~"skein.*", kind="write"}[5m])) > 0.25
          and on (namespace, job, instance) skein_etcd_revision{job=~"skein.*"}
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "One write in a hundred on {{ $labels.instance }} takes over 250 ms"
          description: >-
            Kubernetes' controllers lose their leases when writes take seconds. The dashboard shows
            whether the disks are slow or a node stalls. Otherwise check the round trip between the
            nodes.

      - alert: SkeinEtcdLoginsFailing
        expr: increase(skein_etcd_auth_failures_total{job=~"skein.*"}[5m]) > 20
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Logins to {{ $labels.instance }} keep failing"
          description: >-
            An application has an outdated password, or somebody is guessing. After an import, each
            user needs its password again: `etcdctl user passwd`.
