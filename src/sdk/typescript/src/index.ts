// The public API.

/// <reference lib="esnext.disposable" preserve="true" />

export { type Client, type ClientEvents, connect, createClient } from "./client.js";
export { bytes, type Codec, json, text } from "./codecs.js";
export { type ErrorCode, isSynodError, SynodError } from "./errors.js";
export { Later, Never } from "./primitives/answers.js";
export type { Candidacy, Leadership, Term } from "./primitives/candidacy.js";
export type {
  Consumer,
  ConsumerInfo,
  ConsumerOptions,
  Delivery,
  FailedMessage,
  PendingMessage,
  StreamMessage,
} from "./primitives/consumer.js";
export type { Counter } from "./primitives/counter.js";
export type { CampaignOptions, Election, LeadOptions } from "./primitives/election.js";
export type { Field, Hash, HashEvent, HashSetOptions } from "./primitives/hash.js";
export type { IndexOptions, IndexedEntry, IndexedMap, IndexedMapEvent } from "./primitives/indexed-map.js";
export type { CacheOptions, CacheStats, Keyed, Snapshot } from "./primitives/keyed.js";
export type {
  Comparison,
  KeyChange,
  KeyValue,
  Keys,
  Keyspace,
  KeyspaceOperation,
  KeyspaceOptions,
  KeyspaceWatch,
  Lease,
  Revision,
  Transaction,
  TransactionResult,
} from "./primitives/keyspace.js";
export type { List, ListEvent, MoveOptions } from "./primitives/list.js";
export type { LocalCopy, LocalCopyOptions } from "./primitives/local-copy.js";
export type {
  Acquirable,
  AcquireOptions,
  HeldLock,
  HeldLocks,
  Lock,
  LockEvent,
  LockMode,
  LockOptions,
  LockStatus,
  PermitOptions,
  Semaphore,
  SemaphoreOptions,
} from "./primitives/lock.js";
export type { Entry, KeepTtlOption, MapEvent, MapOperation, SynodMap } from "./primitives/map.js";
export type { MultiMap, MultiMapEvent } from "./primitives/multimap.js";
export type { ObjectInfo, Objects, ObjectsEvent, StoredObject, UploadOptions } from "./primitives/objects.js";
export type { PrefetchOptions } from "./primitives/prefetch.js";
export type {
  CollectionOptions,
  Configurable,
  DefaultTtlOptions,
  Fence,
  InitialWatchOptions,
  KeyWatchOptions,
  ListOptions,
  Primitive,
  RangeOptions,
  TtlOption,
  VersionOptions,
  WriteOptions,
} from "./primitives/primitive.js";
export type {
  DeliveryOptions,
  Enqueued,
  PushOptions,
  Queue,
  QueueEvent,
  QueueMessage,
  QueueOptions,
  QueueStatus,
} from "./primitives/queue.js";
export type { WaitOptions } from "./primitives/receiving.js";
export type {
  DeliveryCounts,
  DeliveryFailure,
  JobInfo,
  JobProgress,
  JobRecord,
  JobState,
} from "./primitives/records.js";
export type { SetEvent, SynodSet } from "./primitives/set.js";
export type {
  Bloom,
  BloomOptions,
  CountMin,
  CountMinOptions,
  Counted,
  HyperLogLog,
  HyperLogLogOptions,
  Sketch,
  TDigest,
  TDigestOptions,
  TopK,
  TopKOptions,
} from "./primitives/sketches.js";
export type {
  MessageOptions,
  PublishOptions,
  Published,
  Stream,
  StreamEvent,
  StreamInfo,
  StreamListOptions,
  StreamOptions,
} from "./primitives/stream.js";
export type { Value, ValueEvent } from "./primitives/value.js";
export type { Versioned, Written } from "./primitives/versioned.js";
export type { Job, WorkOptions } from "./primitives/worker.js";
export type { Hold } from "./protocol/holds.js";
export type { Logger } from "./protocol/logging.js";
export type { Bytes, Integer } from "./protocol/messages.js";
export type { CallOptions } from "./protocol/options.js";
export type { ConnectOptions } from "./protocol/settings.js";
export type { Subscription } from "./protocol/subscription.js";
export type { Tracer } from "./protocol/tracing.js";
export type { Watch, WatchOptions } from "./protocol/watch.js";
