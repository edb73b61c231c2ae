//! Types and reasons of the status conditions.
//!
//! Tools wait for condition types, so a type never changes its meaning. A reason is a single word; the message next
//! to it describes the problem and what to do. [`READY`], [`CERTIFICATES_READY`], [`ACCESS_CONTROLLED`] and [`BACKED_UP`] should be
//! `True`. [`DEGRADED`], [`QUORUM_LOST`], [`STATE_PRESSURE`], [`STORAGE_PRESSURE`] and [`SPEC_REJECTED`] should be `False`.
//! The others are informational.
//!
//! Exactly one of [`READY`], [`RECONCILING`] and [`STALLED`] is `True`. That is the verdict for tools, by the conventions of kstatus.

/// Of a group: its current spec is applied, every partition has a leader, and all members are ready; or it is
/// hibernated. Of a primitive: it exists as declared. Of a client: its Secret has a valid certificate with the declared permissions.
pub const READY: &str = "Ready";
/// The object is not ready, and is expected to become ready without help.
pub const RECONCILING: &str = "Reconciling";
/// The object is not ready, and needs help or makes no progress. The operator keeps trying.
pub const STALLED: &str = "Stalled";
/// The operator is changing the group: bootstrap, scaling or a rolling update.
pub const PROGRESSING: &str = "Progressing";
/// Every partition serves requests, but some tolerate fewer failures than they should.
pub const DEGRADED: &str = "Degraded";
/// A partition has lost the majority of its members. It is unavailable until they are back.
pub const QUORUM_LOST: &str = "QuorumLost";
/// The operator cannot apply the spec. The group keeps running with the last valid spec.
pub const SPEC_REJECTED: &str = "SpecRejected";
/// Every replica has a valid certificate, or the group does not use TLS.
pub const CERTIFICATES_READY: &str = "CertificatesReady";
/// Clients need permissions for the data of the group.
pub const ACCESS_CONTROLLED: &str = "AccessControlled";
/// The state of a partition uses much of `spec.limits.stateBytes`. At the limit, writes that add data are rejected.
pub const STATE_PRESSURE: &str = "StatePressure";
/// A volume is filling up, or the objects or messages of a partition use much of their limit.
pub const STORAGE_PRESSURE: &str = "StoragePressure";
/// `spec.paused` is true: the operator only renews certificates.
pub const PAUSED: &str = "Paused";
/// Every partition uploads its backup, and the latest verification has not failed. Only groups with `spec.backup` have it.
pub const BACKED_UP: &str = "BackedUp";
/// The pods are stopped, as `spec.hibernated` requests. `False` on the way there and back, and absent otherwise.
pub const HIBERNATED: &str = "Hibernated";
/// Every replica with a pod has the current list of revoked callers. Absent while no caller is revoked.
pub const REVOCATIONS_APPLIED: &str = "RevocationsApplied";
/// Something might have to change before the pods get a new version. The message has the fix. Absent unless it is `True`.
pub const UPGRADE_WARNING: &str = "UpgradeWarning";
/// Of a primitive with the deletion policy `Delete`: another object retains the data. `False` for a moment after that object is gone.
/// The policy has no effect while the condition is present.
pub const RETAINED: &str = "Retained";

/// Reasons of the conditions.
pub mod reasons {
    /// The cluster matches the spec.
    pub const RECONCILED: &str = "Reconciled";
    /// All members are ready, and the operator is applying a change of the spec.
    pub const APPLYING: &str = "Applying";
    /// All members are ready, but the operator cannot apply a change of the spec. The message has the cause.
    pub const NOT_APPLIED: &str = "NotApplied";
    /// The loss of one Kubernetes node can stop a partition, because its replicas share the node.
    pub const SHARED_NODE: &str = "SharedNode";
    /// The loss of one zone can stop a partition, although the cluster has enough zones.
    pub const SHARED_ZONE: &str = "SharedZone";
    /// The Service of the group has a port of another application.
    pub const SHARED_SERVICE: &str = "SharedService";
    /// The cluster has no room for the pods with which a change keeps the fault tolerance.
    pub const NO_ROOM: &str = "NoRoom";
    /// Partitions are being bootstrapped.
    pub const BOOTSTRAPPING: &str = "Bootstrapping";
    /// Members are being added or removed.
    pub const SCALING: &str = "Scaling";
    /// Partitions are moving to other sets.
    pub const MOVING: &str = "Moving";
    /// The data does not fit into the number of sets in the spec. The message has the figures.
    pub const TOO_FEW_SETS: &str = "TooFewSets";
    /// A partition is being recovered through `spec.recovery`.
    pub const RECOVERING: &str = "Recovering";
    /// A rolling update is replacing pods one at a time.
    pub const ROLLING: &str = "Rolling";
    /// The update to a new image of the operator waits for another group, which the message names.
    pub const WAITING_FOR_CANARY: &str = "WaitingForCanary";
    /// The pods keep their image, because the new one would not start, or would lock out callers.
    pub const UPGRADE_HELD: &str = "UpgradeHeld";
    /// Some members are too old for a rolling update to the new image. The message has the next step.
    pub const VERSION_TOO_OLD: &str = "VersionTooOld";
    /// `spec.featureLevel` is below the lowest level at which a partition serves.
    pub const LEVEL_NOT_HELD: &str = "LevelNotHeld";
    /// The new version admits fewer callers, and the operator cannot see whether the group has such callers.
    pub const ACCESS_CHANGES: &str = "AccessChanges";
    /// Some members do not respond.
    pub const MEMBERS_MISSING: &str = "MembersMissing";
    /// Some pods cannot run. The message names the pod and the cause.
    pub const PODS_BLOCKED: &str = "PodsBlocked";
    /// Some members have stopped because of an error.
    pub const MEMBERS_FAILED: &str = "MembersFailed";
    /// Some members cannot save a snapshot, or cannot receive one that they need. The message has the cause.
    pub const SNAPSHOTS_FAILED: &str = "SnapshotsFailed";
    /// A volume cannot be expanded to `spec.storage.size`. The message has the cause.
    pub const VOLUMES_NOT_EXPANDED: &str = "VolumesNotExpanded";
    /// A volume has another class than `spec.storage.storageClassName`. The message says how to move it.
    pub const VOLUMES_NOT_MOVED: &str = "VolumesNotMoved";
    /// The volume claim of a running replica was deleted, so its data goes with its pod. The message says how to save it.
    pub const VOLUMES_DELETED: &str = "VolumesDeleted";
    /// The volumes have the data of another group. The message lists the options.
    pub const VOLUMES_KEPT: &str = "VolumesKept";
    /// Members of a partition have different states, and no majority agrees. The message names them.
    pub const STATES_DIFFER: &str = "StatesDiffer";
    /// No member has an intact copy of some data. The message names it, and the command that gives it up.
    pub const DATA_LOST: &str = "DataLost";
    /// A partition has lost its majority and cannot recover by itself. The message lists the options.
    pub const MAJORITY_LOST: &str = "MajorityLost";
    /// The API server rejects a write of the operator, or a replica rejects a change. The message has the cause.
    pub const CANNOT_WRITE: &str = "CannotWrite";
    /// The state, the objects, the messages or a volume of a partition use at least 70 % of their limit.
    pub const ABOVE_70_PERCENT: &str = "Above70Percent";
    /// The state, the objects, the messages or a volume of a partition use at least 85 % of their limit.
    pub const ABOVE_85_PERCENT: &str = "Above85Percent";
    /// The state, the objects, the messages or a volume of a partition have reached their limit.
    pub const FULL: &str = "Full";
    /// A partition has no leader.
    pub const NO_LEADER: &str = "NoLeader";
    /// A partition has no majority.
    pub const NO_QUORUM: &str = "NoQuorum";
    /// The spec is invalid, or requires a feature that this version does not have.
    pub const INVALID_SPEC: &str = "InvalidSpec";
    /// `spec.paused` is true.
    pub const PAUSED_BY_SPEC: &str = "PausedBySpec";
    /// The spec disables TLS.
    pub const PLAIN_TEXT: &str = "PlainText";
    /// The spec disables access control.
    pub const OPEN_ACCESS: &str = "OpenAccess";
    /// A certificate is invalid. Replicas keep the last valid one, if they have one.
    pub const CERTIFICATE_REJECTED: &str = "CertificateRejected";
    /// The certificate of the user is still valid, but its renewal is overdue.
    pub const CERTIFICATE_EXPIRING: &str = "CertificateExpiring";
    /// Partitions are being restored from a backup.
    pub const RESTORING: &str = "Restoring";
    /// The backup cannot be restored. The message has the cause.
    pub const RESTORE_FAILED: &str = "RestoreFailed";
    /// A new group has found the backup of an earlier group with its name. The message lists the options.
    pub const BACKUP_FOUND: &str = "BackupFound";
    /// A new group cannot check whether an earlier group with its name has left a backup. The message has the cause.
    pub const BACKUP_UNREADABLE: &str = "BackupUnreadable";
    /// The backup follows the writes.
    pub const CURRENT: &str = "Current";
    /// A partition has not uploaded its first base yet, or has no leader.
    pub const STARTING: &str = "Starting";
    /// A partition cannot upload its backup. The message has the cause.
    pub const UPLOAD_FAILED: &str = "UploadFailed";
    /// The group uploads its backup, but has not started from the newest backup of an earlier group with its name.
    pub const EARLIER_BACKUP: &str = "EarlierBackup";
    /// The group uploads its backup, but another group has written the same history at the same time.
    pub const FORKED: &str = "Forked";
    /// The group uploads its backup, but has started from volumes that lack writes of a backup.
    pub const LATER_WRITES: &str = "LaterWrites";
    /// The uploads are too slow, so the backup lacks recent writes.
    pub const BEHIND: &str = "Behind";
    /// The latest verification of the backup has failed. The message has the cause.
    pub const VERIFICATION_FAILED: &str = "VerificationFailed";
    /// The group of the primitive does not exist.
    pub const GROUP_NOT_FOUND: &str = "GroupNotFound";
    /// The group of the primitive is not available.
    pub const GROUP_NOT_READY: &str = "GroupNotReady";
    /// A primitive of another type has the name.
    pub const NAME_TAKEN: &str = "NameTaken";
    /// The primitive is a keyspace whose Auth is enabled, so a Primitive cannot change its options.
    pub const PROTECTED_BY_ETCD_AUTH: &str = "ProtectedByEtcdAuth";
    /// An older object declares the same primitive.
    pub const ALREADY_DECLARED: &str = "AlreadyDeclared";
    /// Another object declares the same primitive with the deletion policy `Retain`, or has just done so.
    pub const RETAINED_BY_ANOTHER: &str = "RetainedByAnother";
    /// The group is about to hibernate. The message says what the operator waits for.
    pub const HIBERNATING: &str = "Hibernating";
    /// The pods are stopped, as `spec.hibernated` requests.
    pub const HIBERNATED: &str = "Hibernated";
    /// The pods of a hibernated group are starting.
    pub const RESUMING: &str = "Resuming";
    /// The operator cannot watch some objects of the group. Meanwhile, it removes no pod, member or volume.
    pub const STALE_CACHE: &str = "StaleCache";
    /// `spec.storage.storageClassName` names no class that is known to exist, so no volume is replaced.
    pub const UNKNOWN_STORAGE_CLASS: &str = "UnknownStorageClass";
    /// The operator is issuing the certificate of a client.
    pub const ISSUING: &str = "Issuing";
    /// A Secret of another owner has the name.
    pub const SECRET_TAKEN: &str = "SecretTaken";
    /// `spec.security.revoked` of the group names the client.
    pub const REVOKED: &str = "Revoked";
    /// A revocation stays in force, because its entry was removed or weakened without `liftedAt`.
    pub const NOT_LIFTED: &str = "NotLifted";
    /// The admission policy that limits who can declare a client or a primitive is not installed.
    pub const POLICY_MISSING: &str = "PolicyMissing";
    /// The group has reached its limit of clients.
    pub const TOO_MANY_CLIENTS: &str = "TooManyClients";
}
