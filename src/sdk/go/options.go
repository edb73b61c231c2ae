package synod

import (
	"fmt"
	"math"
	"time"

	"github.com/synod-dev/synod/src/sdk/go/internal/pb/primitivepb"
)

// Option modifies one call. Each method names the options that it accepts, and returns [ErrInvalid] for others. In
// addition, all writes of data accept [IfFence].
type Option struct {
	name  string
	flag  flags
	apply func(*arguments)
	// duration must not be negative.
	duration time.Duration
	// number must not be negative.
	number int
	// problem describes a value that is out of its range.
	problem string
}

const day = 24 * time.Hour

type flags uint64

const (
	optTTL flags = 1 << iota
	optKeyTTL
	optIfVersion
	optIfAbsent
	optIfFence
	optKey
	optPrefix
	optFrom
	optBefore
	optLimit
	optReverse
	optAfter
	optInitial
	optRevision
	optAfterRevision
	optAttachTo
	optWait
	optLeaseTime
	optManualRenewal
	optRequestID
	optMetadata
	optLockDelay
	optShared
	optPermits
	optPermitLimit
	optCount
	optVisibility
	optMaxDeliveries
	optPriority
	optDelay
	optToFront
	optFromBack
	optSkipIfEqual
	optKeepTTL
	optMaxBytes
	optUploadID
	optConcurrency
	optPrefetch
	optRetryDelay
	optMaxRetryDelay
	optGracePeriod
	optTimeLimit
	optCleanupTime
	optWorkerName
	optJobID
	optJobHeader
	optDeduplicateFor
	optNewestFirst
	optSince

	optScope = optTimeLimit | optCleanupTime
	optRange = optPrefix | optFrom | optBefore | optLimit
)

// arguments are the values of the options of a call. Pointers are nil without their option.
type arguments struct {
	given                               flags
	ttl, keyTTL, delay, version         *uint64
	fence                               *primitivepb.Fence
	key, prefix, before                 *string
	from, requestID, metadata, uploadID string
	after                               Cursor
	revision, lease                     int64
	wait, leaseTime, lockDelay, visible time.Duration
	limit, count, permits, permitLimit  int
	maxBytes                            int
	maxDeliveries, priority             int
	worker                              workerSettings
	jobID                               string
	headers                             map[string]string
	duplicateWindow                     *uint64
	since                               uint64
}

func (a *arguments) has(flag flags) bool { return a.given&flag != 0 }

func plainOption(name string, flag flags, apply func(*arguments)) Option {
	return Option{name: name, flag: flag, apply: apply}
}

func timeOption(name string, flag flags, d time.Duration, apply func(*arguments)) Option {
	return Option{name: name, flag: flag, apply: apply, duration: d}
}

func numberOption(name string, flag flags, n int, apply func(*arguments)) Option {
	return Option{name: name, flag: flag, apply: apply, number: n}
}

func rangeOption[T int | time.Duration](name string, flag flags, value, least, most T, apply func(*arguments)) Option {
	option := plainOption(name, flag, apply)
	if value < least || value > most {
		option.problem = fmt.Sprintf("%v: use %v to %v", value, least, most)
	}
	return option
}

// TTL removes the written data after a time.
func TTL(d time.Duration) Option {
	return timeOption("TTL", optTTL, d, func(a *arguments) { a.ttl = new(millis(d)) })
}

// KeepTTL leaves the TTL of an existing entry of a map as it is. With Put, [TTL] then applies only to a new entry.
func KeepTTL() Option { return plainOption("KeepTTL", optKeepTTL, nil) }

// MaxBytes limits the size of all keys and values of a [LocalCopy], with 100 bytes more for each entry. Defaults to 64 MiB.
func MaxBytes(n int) Option {
	return rangeOption("MaxBytes", optMaxBytes, n, 1, math.MaxInt, func(a *arguments) { a.maxBytes = n })
}

// KeyTTL removes the key of a hash with all its fields after a time.
func KeyTTL(d time.Duration) Option {
	return timeOption("KeyTTL", optKeyTTL, d, func(a *arguments) { a.keyTTL = new(millis(d)) })
}

// IfVersion makes a write fail with [ErrConflict] unless the data has this version. With 0, there must be no data.
func IfVersion(version uint64) Option {
	return plainOption("IfVersion", optIfVersion, func(a *arguments) { a.version = &version })
}

// IfAbsent makes a write fail with [ErrAlreadyExists] if one of its fields exists.
func IfAbsent() Option { return plainOption("IfAbsent", optIfAbsent, nil) }

// SkipIfEqual changes nothing if the entry has this value, and neither the entry nor the call has a TTL. The version then
// stays, and there is no event. With [KeepTTL], an equal value is enough.
func SkipIfEqual() Option { return plainOption("SkipIfEqual", optSkipIfEqual, nil) }

// IfFence makes a write fail with [ErrNotHeld] if the primitive has accepted a write with a greater fencing token of
// this lock or election. Each partition of a primitive remembers its own greatest token.
func IfFence(lock string, fence uint64) Option {
	return plainOption("IfFence", optIfFence, func(a *arguments) { a.fence = &primitivepb.Fence{Lock: lock, Fence: fence} })
}

// Key selects one key, element or object name, or for a lock one request ID.
func Key(key string) Option { return plainOption("Key", optKey, func(a *arguments) { a.key = &key }) }

// Prefix selects the keys with a prefix.
func Prefix(prefix string) Option {
	return plainOption("Prefix", optPrefix, func(a *arguments) { a.prefix = &prefix })
}

// From selects this key and greater ones.
func From(key string) Option {
	return plainOption("From", optFrom, func(a *arguments) { a.from = key })
}

// Before selects the keys that are less than this one.
func Before(key string) Option {
	return plainOption("Before", optBefore, func(a *arguments) { a.before = &key })
}

// Limit ends a listing after n elements. 0 means no limit.
func Limit(n int) Option {
	return numberOption("Limit", optLimit, n, func(a *arguments) { a.limit = n })
}

// Reverse lists in descending order.
func Reverse() Option { return plainOption("Reverse", optReverse, nil) }

// After starts a watch after the cursor of an earlier watch of the same primitive.
func After(cursor Cursor) Option {
	return plainOption("After", optAfter, func(a *arguments) { a.after = cursor })
}

// Initial starts a watch with the existing data, as [Present] events. One [Synced] event follows them.
func Initial() Option { return plainOption("Initial", optInitial, nil) }

// AtRevision reads a keyspace as it was at a revision.
func AtRevision(revision int64) Option {
	return plainOption("AtRevision", optRevision, func(a *arguments) { a.revision = revision })
}

// AfterRevision starts the watch of a keyspace after a revision.
func AfterRevision(revision int64) Option {
	return plainOption("AfterRevision", optAfterRevision, func(a *arguments) { a.revision = revision })
}

// AttachTo removes a key of a keyspace when the lease with this ID ends.
func AttachTo(lease int64) Option {
	return plainOption("AttachTo", optAttachTo, func(a *arguments) { a.lease = lease })
}

// Wait limits the time for which a call waits for a lock or a message. With 0, it does not wait.
func Wait(d time.Duration) Option {
	return timeOption("Wait", optWait, d, func(a *arguments) { a.wait = min(d, forever) })
}

// LeaseTime sets how long a lock or a leadership outlasts a client that has failed: 100 ms (for an election, 1 second)
// to 24 hours. Defaults to 15 seconds.
func LeaseTime(d time.Duration) Option {
	return timeOption("LeaseTime", optLeaseTime, d, func(a *arguments) { a.leaseTime = d })
}

// ManualRenewal leaves the renewal of a lock or lease to the program. The client then never releases it by itself.
func ManualRenewal() Option { return plainOption("ManualRenewal", optManualRenewal, nil) }

// RequestID replaces the random ID of an acquisition. With the ID of a current holder, the call recovers its ownership and
// its fencing token. The ID of an acquisition that has ended recently returns [ErrNotHeld].
func RequestID(id string) Option {
	return plainOption("RequestID", optRequestID, func(a *arguments) { a.requestID = id })
}

// Metadata describes the holder of a lock, or an object.
func Metadata(text string) Option {
	return plainOption("Metadata", optMetadata, func(a *arguments) { a.metadata = text })
}

// LockDelay keeps a lock unavailable for a time if it is lost instead of released: at most 10 minutes.
func LockDelay(d time.Duration) Option {
	return timeOption("LockDelay", optLockDelay, d, func(a *arguments) { a.lockDelay = d })
}

// Shared acquires a read lock, which other readers can hold at the same time.
func Shared() Option { return plainOption("Shared", optShared, nil) }

// Permits sets the number of permits to acquire from a semaphore. Defaults to 1.
func Permits(n int) Option {
	return numberOption("Permits", optPermits, n, func(a *arguments) { a.permits = n })
}

// PermitLimit sets the number of permits that can be in use at once, for a semaphore that was not configured.
func PermitLimit(n int) Option {
	return numberOption("PermitLimit", optPermitLimit, n, func(a *arguments) { a.permitLimit = n })
}

// Count sets the maximum number of messages or values to take at once. Defaults to 1.
func Count(n int) Option {
	return numberOption("Count", optCount, n, func(a *arguments) { a.count = n })
}

// Visibility sets the time after which a message is delivered again unless it is acknowledged. Defaults to 30 seconds.
func Visibility(d time.Duration) Option {
	return timeOption("Visibility", optVisibility, d, func(a *arguments) { a.visible = d })
}

// MaxDeliveries turns messages into dead letters after n failed deliveries. Defaults to the limit of the queue.
func MaxDeliveries(n int) Option {
	return numberOption("MaxDeliveries", optMaxDeliveries, n, func(a *arguments) { a.maxDeliveries = n })
}

// Priority sets the priority of messages: 0 to 255. Higher priorities are delivered first.
func Priority(n int) Option {
	return numberOption("Priority", optPriority, n, func(a *arguments) { a.priority = n })
}

// Delay holds a message back for a time.
func Delay(d time.Duration) Option {
	return timeOption("Delay", optDelay, d, func(a *arguments) { a.delay = new(millis(d)) })
}

// ToFront adds values at the front instead of the end.
func ToFront() Option { return plainOption("ToFront", optToFront, nil) }

// FromBack takes values from the end instead of the front.
func FromBack() Option { return plainOption("FromBack", optFromBack, nil) }

// UploadID makes an upload resumable. After a failure, put the same content with the same ID again, and only the rest is
// sent. Use a new ID for each object, 1 to 128 bytes. The group removes an upload after 1 hour without progress.
func UploadID(id string) Option {
	return plainOption("UploadID", optUploadID, func(a *arguments) { a.uploadID = id })
}

// Concurrency sets how many functions a worker runs at the same time: 1 to 1,000. Defaults to 1.
func Concurrency(n int) Option {
	return rangeOption("Concurrency", optConcurrency, n, 1, workerCountMax, func(a *arguments) { a.worker.concurrency = n })
}

// Prefetch sets how many messages wait in a worker while all its functions run: 0 to 1,000. It speeds up very short
// functions, but keeps the messages from other workers. Defaults to 0.
func Prefetch(n int) Option {
	return rangeOption("Prefetch", optPrefetch, n, 0, workerCountMax, func(a *arguments) { a.worker.prefetch = n })
}

// RetryDelay sets the time until a message is delivered again after the function of a worker has failed: up to 24 hours.
// It doubles with each failure, and varies by up to 25 %. Defaults to 1 second. Without this option and [MaxRetryDelay],
// the worker of a consumer follows its Backoff.
func RetryDelay(d time.Duration) Option {
	return rangeOption("RetryDelay", optRetryDelay, d, 0, day, func(a *arguments) { a.worker.retryDelay = d })
}

// MaxRetryDelay ends the doubling of the [RetryDelay]: up to 24 hours. Defaults to 5 minutes.
func MaxRetryDelay(d time.Duration) Option {
	return rangeOption("MaxRetryDelay", optMaxRetryDelay, d, 0, day, func(a *arguments) { a.worker.maxRetryDelay = d })
}

// GracePeriod sets the time that the functions of a stopped worker have before they are canceled: up to 24 hours.
// Defaults to 20 seconds.
func GracePeriod(d time.Duration) Option {
	return rangeOption("GracePeriod", optGracePeriod, d, 0, day, func(a *arguments) { a.worker.grace = d })
}

// TimeLimit cancels each call of the function of a worker or leader after a time: 1 ms to 1 year. A job has then failed,
// and a leader campaigns again. Defaults to no limit.
func TimeLimit(d time.Duration) Option {
	return rangeOption("TimeLimit", optTimeLimit, d, time.Millisecond, 365*day, func(a *arguments) { a.worker.timeLimit = d })
}

// NoLimit is the [CleanupTime] with which a loop never abandons a function, and returns only after all have ended.
const NoLimit time.Duration = math.MaxInt64

// CleanupTime sets the time that a canceled function has to end: up to 24 hours, or [NoLimit]. The loop then continues
// without it, so the function can overlap with its successor. Defaults to no limit for a leader, and to 5 seconds for a worker.
// Without this option and a [TimeLimit], a function that an outage has canceled counts toward the [Concurrency] until it ends.
func CleanupTime(d time.Duration) Option {
	apply := func(a *arguments) { a.worker.cleanup = d }
	if d == NoLimit {
		return plainOption("CleanupTime", optCleanupTime, apply)
	}
	return rangeOption("CleanupTime", optCleanupTime, d, 0, day, apply)
}

// WorkerName names a worker in listings: up to 128 bytes. Defaults to "HOSTNAME:PID".
func WorkerName(name string) Option {
	option := plainOption("WorkerName", optWorkerName, func(a *arguments) { a.worker.name = name })
	if cut(name, workerNameBytesMax) != name {
		option.problem = fmt.Sprintf("invalid: use up to %d bytes of UTF-8", workerNameBytesMax)
	}
	return option
}

// JobID sets the ID of one message of a queue: 1 to 255 bytes. The message is a duplicate, and is not stored, while another
// one with this ID is in the queue or within its [DeduplicateFor].
func JobID(id string) Option {
	option := plainOption("JobID", optJobID, func(a *arguments) { a.jobID = id })
	if id == "" {
		option.problem = "empty: use 1 to 255 bytes"
	}
	return option
}

// JobHeader sets a header of messages of a queue. Repeat it for up to 64 headers with 8 KiB in total.
func JobHeader(name, value string) Option {
	return plainOption("JobHeader", optJobHeader, func(a *arguments) {
		if a.headers == nil {
			a.headers = map[string]string{}
		}
		a.headers[name] = value
	})
}

// DeduplicateFor sets how long from now a [JobID] prevents duplicates, even after its message has left the queue. Defaults
// to 2 minutes.
func DeduplicateFor(d time.Duration) Option {
	return timeOption("DeduplicateFor", optDeduplicateFor, d, func(a *arguments) { a.duplicateWindow = new(millis(d)) })
}

// NewestFirst lists the messages of a stream in descending order. The sequence number 0 then means the last message.
func NewestFirst() Option { return plainOption("NewestFirst", optNewestFirst, nil) }

// Since selects the messages of a stream that were published at this time or later.
func Since(t time.Time) Option {
	return plainOption("Since", optSince, func(a *arguments) { a.since = uint64(max(t.UnixMilli(), 0)) })
}
