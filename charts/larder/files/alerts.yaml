# Rules for Prometheus; monitoring.alerts makes a PrometheusRule of them. Each fires once in e2e/k8s/test_chart.py.
groups:
  - name: larder
    rules:
      - alert: LarderMasterWithoutLeader
        expr: larder_master_has_leader == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: This master knows no leader.
          description: Mounts go on, but without a majority of masters no new pod gets its volume. Look at the pods of larder-master.
      - alert: LarderMasterDiskFull
        expr: larder_master_disk_full == 1
        labels: {severity: critical}
        annotations:
          summary: The volume of this master is full.
          description: Changes are refused while that is so of a majority. Expand its claim.
      - alert: LarderMastersDiffer
        expr: larder_master_state_differs == 1
        labels: {severity: critical}
        annotations:
          summary: Two masters had different states after the same entry.
          description: larder master status says which; replace the volume of the one that is alone.
      - alert: LarderCertificateEnds
        expr: larder_certificate_end_timestamp_seconds - time() < 3600
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: The certificate of this master or node ends within an hour.
          description: Its log says why it is not renewed.
      - alert: LarderBackupFailing
        expr: larder_backup_behind == 1
        for: 50m
        labels: {severity: warning}
        annotations:
          summary: Scheduled backups of the masters are failing.
          description: The log of the last larder-backup Job says why.
      - alert: LarderSnapshotsFailing
        expr: larder_snapshot_schedule_failing == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Scheduled snapshots of a Dataset are failing.
          description: The labels name the Dataset and its policy. The log of that larder-node pod says why. Older snapshots are kept meanwhile.
      - alert: LarderOperatorIdle
        expr: max(larder_operator_is_leader) == 0 or larder_operator_masters_answer == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: No operator holds the Lease, or the masters do not answer it.
          description: Changes of Datasets and Secrets wait. Its log says why.
      - alert: LarderDatasetNotReady
        expr: larder_operator_datasets_not_ready > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: Datasets cannot be mounted.
          description: kubectl get datasets -A says which, kubectl describe why.
      - alert: LarderNodeLost
        expr: larder_operator_nodes_live < larder_operator_nodes
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The masters do not hear all nodes.
          description: kubectl get cachenodes says which.
      - alert: LarderTierFailed
        expr: larder_tier_failed == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A disk of the cache has failed.
          description: Reads go to the store, and files that were open on it fail until they are opened again. Replace it.
      - alert: LarderCorruptBlocks
        expr: increase(larder_corrupt_blocks_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: Cached bytes did not match their checksums.
          description: They are fetched again. Look at the disks and the memory of this node.
      - alert: LarderWorkerRestarts
        expr: increase(larder_worker_restarts_total[15m]) > 2
        labels: {severity: warning}
        annotations:
          summary: The worker of this node keeps dying.
          description: Readers stall each time. Its log says why; if it is for memory, raise node.memory.
      - alert: LarderPublishFails
        expr: increase(larder_csi_failures_total{call="NodePublishVolume"}[5m]) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: Pods of this node do not get their volumes.
          description: Their events say why.
      - alert: LarderUploadsBehind
        expr: max without (instance, pod, node) (larder_write_oldest_pending_seconds) > 1800
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Written data has not reached the store for 30 minutes.
          description: It exists only on cache nodes. The Dataset's status.write has the amount and the last error.
      - alert: LarderWrittenDataLost
        expr: larder_write_missing_blobs > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Written data of a dataset is on no running node.
          description: Reading some files fails with EIO. Bring the node back, or delete or rewrite the files that kubectl larder lost lists.
      - alert: LarderWrittenDataUnderReplicated
        expr: larder_write_underreplicated_blobs > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Written data has fewer copies than write.replicas.
          description: Add nodes, or free staging space on them.
      - alert: LarderStagingFull
        expr: larder_write_free_bytes < 1048576
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A node takes no more written data of a dataset.
          description: Writes wait for uploads or fail with ENOSPC. The Dataset's Degraded condition names the limit.
      - alert: LarderMetadataNearlyFull
        expr: max without (instance, pod, node) (larder_write_metadata_bytes / (larder_write_metadata_limit_bytes > 0)) > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A dataset has used 90% of the metadata that it may have.
          description: At the limit, creating a file fails with ENOSPC. Delete files, or raise the metadataLimit of the Dataset or its CacheQuota.
      - alert: LarderDrainWaiting
        expr: larder_operator_nodes_drain_waiting > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: A cordoned node still mounts or holds written data.
          description: The Drained condition of its CacheNode names the Dataset.
      - alert: LarderDrainGuardMissing
        expr: larder_operator_nodes_unguarded > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: A drain would not wait for a node's written data.
          description: The Unguarded condition of its CacheNode has the API server's message.
      - alert: LarderOperatorBlocked
        expr: larder_operator_refused_writes > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The API server does not let the operator create or change an object, or the masters do not enforce a tenant's quota.
          description: kubectl larder doctor shows the cause.
      - alert: LarderWriteConflicts
        expr: delta(larder_write_conflicts_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: A file was changed both through Larder and directly in the store.
          description: Both versions were kept. The Dataset's status.write.lastConflict names the file.
      - alert: LarderDataGroupUnavailable
        expr: larder_master_data_groups_unavailable > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: This master's replica of a data group has stopped or has no leader.
          description: Without a majority of replicas, the group's writable Datasets cannot be used. See the master's log.
      - alert: LarderDataGroupNearlyFull
        expr: larder_master_data_group_max_bytes > 0.8 * larder_master_data_group_limit_bytes
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: A data group has used 80% of its space for metadata.
          description: At the limit, creating a file fails with ENOSPC. Delete files, or let pending uploads finish.
      - alert: LarderStoreReadsFail
        expr: increase(larder_dataset_read_errors_total[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Reads from a dataset's store keep failing.
          description: kubectl larder top shows the files, the store's response and the remedy.
      - alert: LarderPeerFailovers
        expr: increase(larder_peer_failovers_total[5m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Other nodes keep failing to serve this node's reads.
          description: Reads fall back to the store. Check port 7071 between the nodes, and their load.
      - alert: LarderNodeSick
        expr: max by (peer, work) (max_over_time(larder_peer_sick[5m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A node keeps failing or delaying a part of its work, which other nodes now do.
          description: The labels peer and work name the node and what it cannot do. Check its disks, its network and its access to the store.
      - alert: LarderGatewayErrors
        expr: increase(larder_s3_requests_total{status="5xx"}[5m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The S3 gateway keeps returning server errors.
          description: Look for store errors in kubectl larder top; the gateway's audit log has each request.
      - alert: LarderSpansDropped
        expr: increase(larder_spans_dropped_total[5m]) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: Trace spans are being dropped.
          description: Reads are not affected. Check the collector, or lower OTEL_TRACES_SAMPLER_ARG.
