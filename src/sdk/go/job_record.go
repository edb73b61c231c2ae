package synod

import (
	"cmp"
	"strconv"
	"time"

	"github.com/synod-dev/synod/src/sdk/go/internal/pb/primitivepb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/queuepb"
)

// JobState is the state of a message of a queue or consumer.
type JobState string

// The states of a message.
const (
	JobReady    JobState = "ready"    // It can be delivered now.
	JobDelayed  JobState = "delayed"  // Its producer or a worker has postponed it.
	JobRunning  JobState = "running"  // It was delivered and not acknowledged.
	JobRetrying JobState = "retrying" // Its last delivery has failed, and it waits for the next one.
	JobDead     JobState = "dead"     // It is not delivered again.
)

// FailureCause is how a delivery has failed.
type FailureCause string

// The causes of a failure.
const (
	FailureRejected     FailureCause = "rejected"      // A client has rejected the message.
	FailureTimedOut     FailureCause = "timed-out"     // No client has acknowledged it in time.
	FailureTerminated   FailureCause = "terminated"    // A client has reported that it cannot be processed.
	FailureLimitLowered FailureCause = "limit-lowered" // The maximum of deliveries was lowered.
)

// The index is the number in the protocol.
var (
	jobStates     = []JobState{"", JobReady, JobDelayed, JobRunning, JobRetrying, JobDead}
	failureCauses = []FailureCause{"", FailureRejected, FailureTimedOut, FailureTerminated, FailureLimitLowered}
)

func nameOf[Name ~string, Number ~int32](names []Name, number Number) Name {
	if number < 0 || int(number) >= len(names) {
		return "unknown"
	}
	return names[number]
}

// DeliveryFailure is when and how a delivery has failed. It is zero if none is known.
type DeliveryFailure struct {
	Time  time.Time
	Cause FailureCause
}

func deliveryFailure(f *primitivepb.DeliveryFailure) DeliveryFailure {
	return DeliveryFailure{knownTime(f.GetTimeMs()), nameOf(failureCauses, f.GetCause())}
}

// DeliveryCounts has how the deliveries of a queue or consumer have ended. Expired and Dead count messages. For a consumer,
// Expired includes those that a limit of the stream has removed before their delivery.
type DeliveryCounts struct{ Succeeded, Failed, TimedOut, Expired, Dead uint64 }

func deliveryCounts(c *primitivepb.DeliveryCounts) DeliveryCounts {
	return DeliveryCounts{c.GetSucceeded(), c.GetFailed(), c.GetTimedOut(), c.GetExpired(), c.GetDead()}
}

func knownTime(ms uint64) time.Time {
	if ms == 0 {
		return time.Time{}
	}
	return time.UnixMilli(int64(ms))
}

// JobRecord is the identity and the history of a message. Unknown fields are zero, as most are in a message stored before feature level 4.
type JobRecord struct {
	ID      string
	Headers map[string]string
	Pushed  time.Time
	// Deliveries counts all deliveries, and Excused those of them that do not count toward the maximum.
	Deliveries, Excused int
	LastError           string
	LastFailure         DeliveryFailure
}

func jobRecord(m *queuepb.Message) JobRecord {
	r := m.GetRecord()
	return JobRecord{
		r.GetId(), headerMap(r.GetHeaders()), knownTime(r.GetPushedMs()), int(cmp.Or(r.GetDeliveries(), m.GetDeliveries())),
		int(r.GetExcused()), r.GetLastError(), deliveryFailure(cmp.Or(r.GetLastFailure(), m.GetFailure())),
	}
}

type wireHeader interface {
	GetName() string
	GetValue() string
}

func headerMap[H wireHeader](headers []H) map[string]string {
	values := make(map[string]string, len(headers))
	for _, header := range headers {
		values[header.GetName()] = header.GetValue()
	}
	return values
}

func traceOf[H wireHeader](headers []H) string {
	for _, header := range headers {
		if header.GetName() == traceHeader {
			return header.GetValue()
		}
	}
	return ""
}

// ID returns the ID of the message, which is the same in each delivery. A message stored before feature level 4 can have none.
func (m *Message[V]) ID() string { return m.wire.GetRecord().GetId() }

// Record returns the headers and the history of the message.
func (m *Message[V]) Record() JobRecord { return jobRecord(m.wire) }

// ID returns the sequence number in decimal.
func (d *Delivery[V]) ID() string { return strconv.FormatUint(d.Sequence, 10) }

// Record returns the history of the message, and the last value of each header.
func (d *Delivery[V]) Record() JobRecord {
	return JobRecord{
		ID: d.ID(), Headers: headerMap(d.wire.GetMessage().GetHeaders()), Pushed: d.Time, Deliveries: d.Deliveries,
		Excused: int(d.wire.GetExcused()), LastError: d.wire.GetLastError(),
	}
}
