//! Who can call each RPC.
//!
//! The rules of the port for etcd are in `src/gateways/src/etcd/tests/access.rs`, and those of the ports for Atomix
//! in `atomix.rs`.

use synod_types::AccessLevel;

const READ: Rule = Rule::Data(AccessLevel::Read);
const WRITE: Rule = Rule::Data(AccessLevel::Write);
const ADMINISTER: Rule = Rule::Data(AccessLevel::Administer);

/// The callers that can use an RPC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rule {
    /// Everyone who can connect, also without a grant or certificate.
    Everyone,
    /// Users with any permission for the data of the group.
    Users,
    /// Users with at least this permission for the application. A keyspace whose Auth is enabled also requires this level of
    /// the etcd permission: see `etcd_auth.rs`.
    Data(AccessLevel),
    /// Replicas of the same partition.
    Replicas,
    /// Administrators of the group, and the operator.
    Administrators,
    /// Administrators who can also read the data of all applications, and the operator. With etcd's Auth, they also need the
    /// highest etcd permission.
    AdministratorsWhoRead,
    /// Users with a permission in RBAC.
    Rbac,
}

/// The rule of each RPC, by service. A new RPC must be added here.
pub(crate) const RULES: &[(&str, Rule, &[&str])] = &[
    ("grpc.health.v1.Health", Rule::Everyone, &["Check", "Watch"]),
    ("grpc.reflection.v1.ServerReflection", Rule::Everyone, &["ServerReflectionInfo"]),
    ("grpc.reflection.v1alpha.ServerReflection", Rule::Everyone, &["ServerReflectionInfo"]),
    (
        "synod.admin.v1.Admin",
        Rule::Administrators,
        &[
            "Status",
            "Prepare",
            "Bootstrap",
            "AddLearner",
            "Promote",
            "Swap",
            "Remove",
            "Discard",
            "Recover",
            "TransferLeadership",
            "RaiseFeatureLevel",
            "SetLimits",
            "Configure",
            "Snapshot",
            "DiscardLost",
            "BeginEpoch",
            "CreateBackup",
            "PlanRestore",
            "Restore",
            "Revoke",
        ],
    ),
    ("synod.admin.v1.Admin", Rule::AdministratorsWhoRead, &["ExportBackup"]),
    ("synod.admin.v1.EtcdProbe", Rule::Users, &["Handshake", "Trust"]),
    // It returns only the applications that the caller can read.
    ("synod.admin.v1.Load", Rule::Users, &["Top"]),
    ("synod.peer.v1.Peer", Rule::Replicas, &["Stream", "InstallSnapshot", "OfferFiles", "ReadPieces"]),
    (
        "synod.controller.v1.Controller",
        Rule::Rbac,
        &[
            "ListGroups",
            "GetGroup",
            "WatchGroups",
            "CreateGroup",
            "DeleteGroup",
            "GetAdminCertificate",
            "GetGrant",
            "ListPrimitives",
            "GetPrimitive",
            "CreatePrimitive",
            "DeletePrimitive",
        ],
    ),
    ("synod.session.v1.Session", Rule::Users, &["Stream", "Open", "KeepAlive", "Close"]),
    // Each call of a batch has the rule of its method.
    ("synod.group.v1.Group", Rule::Users, &["Describe", "KeepAlive", "CloseSession", "Batch"]),
    (
        "synod.group.v1.Group",
        READ,
        &[
            "ListPrimitives",
            "GetOptions",
            "Len",
            "Stats",
            "Ttl",
            "List",
            "Watch",
            "Combine",
            "Follow",
            "GetObject",
        ],
    ),
    ("synod.group.v1.Group", WRITE, &["Configure", "Clear", "AcquireAll", "PutObject", "Consume"]),
    ("synod.group.v1.Group", ADMINISTER, &["Delete"]),
    ("synod.counter.v1.Counter", READ, &["Get", "Watch"]),
    ("synod.counter.v1.Counter", WRITE, &["Set", "Update", "Increment", "Decrement", "Expire"]),
    ("synod.value.v1.Value", READ, &["Get", "Watch"]),
    ("synod.value.v1.Value", WRITE, &["Set", "Insert", "Update", "Delete"]),
    ("synod.map.v1.Map", READ, &["Get", "Len", "Stats", "List", "Watch"]),
    ("synod.map.v1.Map", WRITE, &["Put", "Insert", "Update", "Increment", "Remove", "Clear", "Transact"]),
    ("synod.map.v1.Map", WRITE, &["PutKeepTtl", "UpdateKeepTtl", "Expire"]),
    ("synod.set.v1.Set", READ, &["Version", "Contains", "Len", "List", "Watch"]),
    ("synod.set.v1.Set", WRITE, &["Add", "Remove", "Clear"]),
    ("synod.lock.v1.Lock", READ, &["Get", "CheckFence", "Watch"]),
    ("synod.lock.v1.Lock", WRITE, &["Acquire", "Renew", "Release"]),
    ("synod.lock.v1.Lock", ADMINISTER, &["ForceRelease"]),
    ("synod.election.v1.Election", READ, &["Get", "Watch"]),
    ("synod.election.v1.Election", WRITE, &["Enter", "Withdraw"]),
    ("synod.election.v1.Election", ADMINISTER, &["Anoint", "Promote", "Demote", "Evict"]),
    ("synod.multimap.v1.MultiMap", READ, &["Version", "Contains", "Get", "Sample", "Keys", "Len", "Watch"]),
    ("synod.multimap.v1.MultiMap", WRITE, &["Expire", "Add", "Remove", "Replace", "Clear"]),
    ("synod.hash.v1.Hash", READ, &["Get", "Fields", "Keys", "Len", "Stats", "Watch"]),
    ("synod.hash.v1.Hash", WRITE, &["Set", "Remove", "Increment", "Expire", "Delete", "Clear"]),
    ("synod.list.v1.List", READ, &["Get", "Watch"]),
    ("synod.list.v1.List", WRITE, &["Trim", "Expire", "Move", "Insert", "Set", "Remove", "Clear"]),
    ("synod.indexed_map.v1.IndexedMap", READ, &["Get", "List", "Watch"]),
    ("synod.indexed_map.v1.IndexedMap", WRITE, &["Append", "Update", "Remove", "Clear"]),
    ("synod.queue.v1.Queue", READ, &["Version", "Get", "List", "ListWindows", "Len", "Watch"]),
    (
        "synod.queue.v1.Queue",
        WRITE,
        &[
            "Move",
            "Push",
            "Pop",
            "Receive",
            "Acknowledge",
            "Reject",
            "Extend",
            "Redrive",
            "RedriveOne",
            "Cancel",
            "Retry",
            "SetPaused",
            "AddWindows",
            "Clear",
            "Withdraw",
        ],
    ),
    ("synod.semaphore.v1.Semaphore", READ, &["Get", "CheckFence", "Watch"]),
    ("synod.semaphore.v1.Semaphore", WRITE, &["Acquire", "Renew", "Release"]),
    ("synod.semaphore.v1.Semaphore", ADMINISTER, &["ForceRelease"]),
    ("synod.keyspace.v1.Keyspace", READ, &["Range", "Changes", "History", "GetLease", "ListLeases", "Watch"]),
    (
        "synod.keyspace.v1.Keyspace",
        WRITE,
        &["Transact", "Compact", "GrantLease", "RenewLeases", "RevokeLease"],
    ),
    (
        "synod.stream.v1.Stream",
        READ,
        &["Get", "List", "Info", "ListConsumers", "ListPending", "ListFailed", "Backlog", "Watch"],
    ),
    (
        "synod.stream.v1.Stream",
        WRITE,
        &[
            "Publish",
            "Remove",
            "Purge",
            "CreateConsumer",
            "DeleteConsumer",
            "Redrive",
            "Fetch",
            "Withdraw",
            "Acknowledge",
            "Reject",
            "Extend",
        ],
    ),
    ("synod.bloom.v1.Bloom", READ, &["Export", "Version", "Contains", "Info", "Watch"]),
    ("synod.bloom.v1.Bloom", WRITE, &["Merge", "Add", "Expire"]),
    ("synod.hyperloglog.v1.HyperLogLog", READ, &["Version", "Count", "Export", "Watch"]),
    ("synod.hyperloglog.v1.HyperLogLog", WRITE, &["Add", "Merge", "Expire"]),
    ("synod.count_min.v1.CountMin", READ, &["Version", "Query", "Export", "Watch"]),
    ("synod.count_min.v1.CountMin", WRITE, &["Increment", "Merge", "Expire"]),
    ("synod.top_k.v1.TopK", READ, &["Version", "List", "Query", "Watch"]),
    ("synod.top_k.v1.TopK", WRITE, &["Merge", "Add", "Expire"]),
    (
        "synod.t_digest.v1.TDigest",
        READ,
        &["Version", "Quantile", "Values", "Rank", "TrimmedMean", "Info", "Export", "Watch"],
    ),
    ("synod.t_digest.v1.TDigest", WRITE, &["Add", "Merge", "Expire"]),
    ("synod.objects.v1.Objects", READ, &["Uploaded", "Info", "Read", "List", "Watch"]),
    ("synod.objects.v1.Objects", WRITE, &["Append", "Commit", "Abort", "Delete"]),
];

/// The only RPC that replicas of other partitions of the group can also call, and only to read the outcomes of transactions.
pub(crate) const FOR_OTHER_PARTITIONS: &str = "/synod.session.v1.Session/Stream";

/// The callers of each HTTP route of a node, on the port for metrics. A new route must be added here.
pub(crate) const HTTP_ROUTES: [(&str, Rule); 3] =
    [("/metrics", Rule::Everyone), ("/livez", Rule::Everyone), ("/readyz", Rule::Everyone)];

/// Every RPC with its rule, as `/package.Service/Method`.
pub(crate) fn rules() -> impl Iterator<Item = (String, Rule)> {
    RULES.iter().copied().flat_map(|(service, rule, methods)| {
        methods.iter().map(move |method| (format!("/{service}/{method}"), rule))
    })
}
