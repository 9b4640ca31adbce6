// What to do about each kind of problem. The steps summarize the pages in docs/, which a test compares with this table.

export interface Runbook {
  title: string;
  steps: readonly string[];
  /** The page in docs/ with the details. */
  page: string;
}

const READ_LOG = "Read the node's log for the cause.";

const runbook = (title: string, page: string, ...steps: string[]): Runbook => ({ title, page, steps });

export const GENERAL_RUNBOOK = runbook("A node reports a problem", "operations/runbooks.md#tenureproblem", READ_LOG);

export const RUNBOOKS: Readonly<Record<string, Runbook>> = {
  no_quorum: runbook(
    "No quorum",
    "operations/runbooks.md#tenurenoquorum",
    "If the other nodes are serving, this one is partitioned. Check that the nodes can reach each other's peer port.",
    "If a majority is down, start those nodes with their data. The cluster recovers by itself.",
    "Only if the data of a majority is permanently lost, follow the quorum recovery guide. It can lose acknowledged writes.",
  ),
  dead_voter: runbook(
    "A voter is not responding",
    "operations/runbooks.md#tenuredeadvoter",
    "Postpone restarts and upgrades of the other nodes.",
    "Start the node, or repair the network to its peer port.",
    "If it will not return, remove it and add another node. Dead nodes are never removed automatically.",
  ),
  dead_non_voter: runbook(
    "A read replica is not responding",
    "operations/runbooks.md#tenuredeadnonvoter",
    "Start the node, or repair the network to its peer port. The quorum is not affected.",
    "If it will not return, remove it.",
  ),
  removed_from_cluster: runbook(
    "The node was removed",
    "operations/cluster-setup.md#add-or-remove-a-node",
    "Stop the node. To rejoin, move its data directory aside.",
  ),
  disk_nearly_full: runbook(
    "The disk is nearly full",
    "operations/runbooks.md#tenuredisknearlyfull",
    "Enlarge the volume, or move audit logs and snapshots off it. Never delete files in the data directory.",
    "If the number of tokens or leases keeps growing, find the client that creates them: tenure token count -recursive -by=role",
  ),
  disk_stalled: runbook(
    "The disk has stalled",
    "reference/monitoring.md#problems",
    "Check the volume. The node recovers when its pending write completes.",
  ),
  storage_read_error: runbook(
    "Stored data is damaged",
    "operations/runbooks.md#tenurestoragereaderror",
    "Read the node's log for the cause, and the kernel log for disk errors.",
    "Run tenure operator raft verify to find out which members are healthy, and save a snapshot from one.",
    "Keep the node's data directory, and replace the node on a healthy disk, one node at a time.",
  ),
  storage_repaired: runbook(
    "The node repaired damaged files",
    "operations/runbooks.md#tenurestoragerepaired",
    "Read the node's log for the damaged file, and the kernel log for disk errors.",
    "If the disk is at fault, or the problem returns, replace the node on another disk.",
    "Run tenure operator raft verify. The problem ends when that check passes.",
  ),
  state_diverged: runbook(
    "The node's state differs from the majority's",
    "operations/runbooks.md#tenurestatediverged",
    "Run tenure operator raft verify -status to see which tables differ.",
    "Keep the node's data directory: a majority is not proof. Then replace the node.",
  ),
  history_conflict: runbook(
    "Members stopped because their history differs",
    "operations/damaged-nodes.md#the-leader-contradicts-a-node",
    "Keep every data directory: each side has acknowledged writes that the other lacks.",
    "If the cluster has a quorum, replace the stopped members. Otherwise choose a history before you recover.",
  ),
  state_check_failed: runbook(
    "The last state check failed",
    "operations/runbooks.md#tenurestatecheckfailed",
    "Replace each damaged or diverged member, one at a time, and keep its data directory.",
    "If the states differ without a majority, read the guide to damaged nodes before you replace any.",
    "Run tenure operator raft verify after the repair.",
  ),
  state_check_overdue: runbook(
    "A complete state check is overdue",
    "operations/runbooks.md#tenurestatecheckoverdue",
    "Run tenure operator raft verify to see which member has no result, and why.",
    "Fix or remove that member, and run the check again.",
  ),
  storage_write_stall: runbook(
    "Storage is delaying writes",
    "reference/monitoring.md#flushes-and-compactions",
    "Check the disk's throughput and the node's CPU limit, or reduce the write rate.",
  ),
  replication_lag: runbook(
    "Replication is lagging",
    "reference/monitoring.md#problems",
    "Check the node's disk and network link, unless it is a new node that is catching up.",
  ),
  member_behind: runbook(
    "A member is not keeping up",
    "operations/monitoring.md#member-health",
    "Postpone restarts and upgrades of the other nodes.",
    "Check the member's disk and network link, unless it is a new node that is catching up.",
  ),
  snapshot_repeated: runbook(
    "A member keeps receiving snapshots",
    "reference/monitoring.md#problems",
    "Read the member's log for failed transfers, and check the free disk space on it and on the leader.",
    "If the transfers succeed, reduce the write rate or give the member a faster link.",
  ),
  write_backlog: runbook(
    "Writes arrive faster than they commit",
    "reference/limits.md#writes-waiting-to-commit",
    "Check the disks, and the links between the nodes.",
    "Look for a client that retries large writes with a short timeout.",
  ),
  member_lost_data: runbook(
    "A member has lost data",
    "operations/cluster-setup.md#add-or-remove-a-node",
    "Stop the member, move its data directory aside, and let it join again.",
  ),
  audit_device: runbook(
    "An audit device is failing",
    "operations/audit.md#when-a-device-fails",
    "Read the log for the device's error, and fix it before the other devices fail too.",
  ),
  audit_records_dropped: runbook(
    "An audit collector may have missed records",
    "operations/runbooks.md#tenureauditrecordsdropped",
    "Fix the collector, then fill the gap from the node's file device.",
  ),
  audit_blocked: runbook(
    "All audit devices are failing",
    "operations/runbooks.md#tenureauditblocked",
    "Read the log for each device's error. The usual causes are a full disk and a stopped collector.",
    "Fix one device. The node retries every second, and SIGHUP reopens the devices.",
  ),
  certificate_expiring: runbook(
    "A TLS certificate is expiring",
    "operations/runbooks.md#tenurecertificateexpiring",
    "Find the certificate in the listener's tls_cert_file. It may be an intermediate.",
    'If the file is already renewed, search the log for "failed to reload". Otherwise replace the certificate.',
  ),
  clock_skew: runbook("The clock is off", "reference/monitoring.md#problems", "Fix the node's time synchronization."),
  cluster_time_off: runbook(
    "Cluster time is off",
    "reference/monitoring.md#problems",
    "Check the nodes' clocks. Cluster time converges by itself.",
  ),
  fence_unconfirmed: runbook(
    "The voters from before the recovery may still accept writes",
    "operations/regions.md#fencing",
    "Unless this is a drill, fence the old voters. They confirm once they are unsealed and reachable.",
    "If they are destroyed, dismiss the fence.",
  ),
  other_survivor: runbook(
    "Another cluster was recovered from the same data",
    "operations/regions.md#fencing",
    "Choose one cluster. Stop all nodes of the other, and move their data directories aside.",
  ),
  fenced: runbook(
    "A recovered cluster has stopped this node",
    "operations/regions.md#lose-the-voters-region",
    "Move the node's data directory aside, keep it, and join the node to the new cluster.",
  ),
  recovery_point_old: runbook(
    "A read replica has not been current for a minute",
    "operations/regions.md#what-is-lost",
    "Check the replica's link to the voters, its disk and its clock.",
  ),
  cluster_version_too_low: runbook(
    "The cluster version is too low for this node",
    "operations/upgrades.md#if-you-start-the-new-release-too-early",
    "Raise the cluster version on the active node. Until then, this node serves no requests.",
  ),
  expiration_held: runbook(
    "Expiration is held after a restore or a recovery",
    "operations/backup-and-restore.md#restore-a-snapshot",
    "Check that no other cluster still uses the same databases and cloud accounts, then resume expiration.",
  ),
  expiration_stuck: runbook(
    "Cleanup is stuck",
    "reference/monitoring.md#problems",
    READ_LOG,
    "Expired tokens are still rejected meanwhile.",
  ),
  expiration_set_aside: runbook("Some records cannot be cleaned up", "reference/monitoring.md#problems", READ_LOG),
  revocation_backlog: runbook(
    "Revoked credentials may still work",
    "operations/runbooks.md#tenurerevocationbacklog",
    "Read the log. The external service may be unreachable, or may reject Tenure's own credentials.",
    "If it refuses single leases, list them with: tenure read sys/leases type=irrevocable include_child_namespaces=true",
    "Fix the cause. Tenure catches up by itself.",
  ),
  password_rotation_overdue: runbook(
    "A password rotation is overdue",
    "operations/runbooks.md#tenurepasswordrotationoverdue",
    "Open Static roles in each database engine and namespace, and look for the status Overdue or Pending. In a long list, filter by those words.",
    "Read the role's last error. If its rotation is pending and it has one user, the served password may no longer work.",
    "Fix the cause. Tenure retries by itself, unless the rotation window has closed. Rotate password retries at once.",
  ),
  unleased_database_users: runbook(
    "Database users have lost their leases",
    "reference/monitoring.md#problems",
    "Read the log for the cause, such as an unreachable database or a missing privilege.",
  ),
  namespace_deletion_stuck: runbook(
    "A namespace's deletion is waiting",
    "reference/monitoring.md#problems",
    "Open Namespaces. Its warning gives the cause and the remedy.",
  ),
  seal_provider_failing: runbook(
    "The seal provider is failing",
    "operations/runbooks.md#tenuresealproviderfailing",
    "Do not restart unsealed nodes.",
    "Read the provider's error in the log. Check that it is reachable, that the node's credentials are valid, and that the key is enabled.",
  ),
  seal_check_failed: runbook(
    "The root key cannot be checked",
    "reference/monitoring.md#problems",
    "Do not restart nodes.",
    "Read the log for the seal provider's error.",
  ),
  seal_mismatch: runbook(
    "The seal configuration differs",
    "operations/seal-migration.md#troubleshooting",
    "Compare the node's seal stanzas with those of the other nodes.",
  ),
  key_rotation_stuck: runbook("Key rotation is failing", "reference/monitoring.md#problems", READ_LOG),
  backup_overdue: runbook(
    "A scheduled snapshot is overdue",
    "operations/runbooks.md#tenurebackupoverdue",
    "Save a snapshot by hand.",
    "If the active node lacks a schedule, give every node the same snapshot_auto stanzas.",
    "Otherwise read its log, and check the destination's free space, permissions and credentials.",
  ),
  self_init_blocked: runbook(
    "The node may not initialize a cluster",
    "operations/self-initialization.md#troubleshooting",
    "Read the reason in the status of the founding node.",
  ),
  self_init_failing: runbook(
    "The new cluster cannot be configured",
    "operations/self-initialization.md#troubleshooting",
    "Read the active node's log, and correct the files or requests.",
  ),
  self_init_claim_failing: runbook(
    "The claim cannot be recorded",
    "operations/self-initialization.md#the-claim",
    "Check that the claim exists and is writable.",
  ),
  service_registration_failing: runbook(
    "The pod's labels are out of date",
    "reference/monitoring.md#problems",
    "Check the service account's permissions, and the route to the Kubernetes API.",
  ),
};
