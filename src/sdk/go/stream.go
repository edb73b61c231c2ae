package synod

import (
	"context"
	"iter"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/synod-dev/synod/src/sdk/go/internal/pb/commandpb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/streampb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/typespb"
)

// Stream is a log of messages with subjects, such as "orders.eu.17". In a filter, "*" matches one token of a subject,
// and ">" at the end matches one or more.
type Stream[V any] struct {
	handle
	codec Codec[V]
}

// Retention says when a stream removes a message before it exceeds a limit.
type Retention int

// The retention policies.
const (
	RetainUntilLimits Retention = iota // Never.
	RetainForInterest                  // After all consumers that match it have acknowledged it.
	RetainAsWorkQueue                  // After one consumer has acknowledged it.
)

// StreamConfig has the options of a stream. 0 means no limit.
type StreamConfig struct {
	// Subjects are filters, one of which each message must match. Empty allows all subjects.
	Subjects []string
	// Retention cannot change after the stream was used.
	Retention                                                                   Retention
	MaxMessages, MaxBytes, MaxMessagesPerSubject, MaxMessageBytes, MaxConsumers uint64
	MaxAge                                                                      time.Duration
	// RejectNew rejects messages that exceed a limit, instead of removing the oldest ones. That is the default of a new
	// limit unless the retention is [RetainUntilLimits].
	RejectNew bool
	// DiscardOld removes the oldest messages at a limit, even if consumers wait for them. It requires feature level 6.
	DiscardOld bool
	// DuplicateWindow is how long a message ID prevents duplicates. Defaults to 2 minutes.
	DuplicateWindow time.Duration
}

// Stream returns the stream with a name, whose payloads are bytes.
func (c *Client) Stream(name string) *Stream[[]byte] { return StreamOf(c, name, Bytes) }

// StreamOf returns the stream with a name, whose payloads have the type of a codec.
func StreamOf[V any](c *Client, name string, codec Codec[V]) *Stream[V] {
	return &Stream[V]{c.handle(typespb.Kind_KIND_STREAM, "stream.v1.Stream", name), codec}
}

// Configure creates the stream, or replaces its options.
func (s *Stream[V]) Configure(ctx context.Context, c StreamConfig) error {
	o := s.plain(ctx)
	return o.setOptions(&commandpb.Options{OfType: &commandpb.Options_Stream{Stream: &streampb.Options{
		Subjects: c.Subjects, Retention: streampb.Retention(c.Retention), MaxMessages: c.MaxMessages, MaxBytes: c.MaxBytes,
		MaxMessagesPerSubject: c.MaxMessagesPerSubject, MaxMessageBytes: c.MaxMessageBytes, MaxConsumers: c.MaxConsumers,
		MaxAgeMs: o.millis("MaxAge", c.MaxAge), RejectNew: c.RejectNew, DiscardOld: c.DiscardOld,
		DuplicateWindowMs: o.millis("DuplicateWindow", c.DuplicateWindow),
	}}})
}

// Config returns the options of the stream.
func (s *Stream[V]) Config(ctx context.Context) (StreamConfig, error) {
	options, err := s.options(ctx)
	w := options.GetStream()
	return StreamConfig{
		w.GetSubjects(), Retention(w.GetRetention()), w.GetMaxMessages(), w.GetMaxBytes(), w.GetMaxMessagesPerSubject(),
		w.GetMaxMessageBytes(), w.GetMaxConsumers(), duration(w.GetMaxAgeMs()), w.GetRejectNew(), w.GetDiscardOld(),
		duration(w.GetDuplicateWindowMs()),
	}, err
}

// Header is a name and a value in a message of a stream. A name can occur several times.
type Header struct{ Name, Value string }

// Publication is a message to publish.
type Publication[V any] struct {
	Subject string
	Value   V
	Headers []Header
	// ID is optional. A second message with the same ID within the duplicate window is not stored.
	ID string
	// IfSubjectSequence is optional. It requires that the last message of the subject has this sequence number, or with 0
	// that there is none.
	IfSubjectSequence *uint64
}

// Published is the result of a publication.
type Published struct {
	Sequence uint64
	// Duplicate is set if a message with the same ID existed. Sequence then belongs to that message.
	Duplicate bool
}

// Publish adds a message, and returns its sequence number. Options: [IfVersion] with the last sequence number of the
// stream.
func (s *Stream[V]) Publish(ctx context.Context, subject string, value V, options ...Option) (uint64, error) {
	published, err := s.PublishAll(ctx, []Publication[V]{{Subject: subject, Value: value}}, options...)
	return first(published).Sequence, err
}

// PublishAll is like Publish for several messages, all or none, which can have headers, IDs and conditions.
func (s *Stream[V]) PublishAll(ctx context.Context, messages []Publication[V], options ...Option) ([]Published, error) {
	o := s.beginWrite(ctx, options, optIfVersion)
	response := o.publish(convert(messages, func(m Publication[V]) *streampb.NewMessage {
		return &streampb.NewMessage{
			Subject: m.Subject, Payload: encode(o, s.codec, m.Value), MessageId: m.ID, ExpectedSubjectSequence: m.IfSubjectSequence,
			Headers: convert(m.Headers, func(h Header) *streampb.Header { return &streampb.Header{Name: h.Name, Value: h.Value} }),
		}
	}))
	return result(o, convert(response.Messages, func(p *streampb.Published) Published { return Published{p.Sequence, p.Duplicate} }))
}

func (o *operation) publish(messages []*streampb.NewMessage) *streampb.PublishResponse {
	if o.err != nil {
		return &streampb.PublishResponse{}
	}
	trace, end := o.client.observe(o.ctx, o.service+"Publish", o.Name())
	defer func() { end(o.failure()) }()
	attempt := func(messages []*streampb.NewMessage) *streampb.PublishResponse {
		request := &streampb.PublishRequest{Primitive: o.ref, Messages: messages, ExpectedSequence: o.version}
		return send[streampb.PublishResponse](o, call{
			method: "Publish", request: request, writes: true, sessions: o.client.sessions, trace: trace, observed: true,
		})
	}
	if trace != "" {
		response := attempt(convert(messages, func(m *streampb.NewMessage) *streampb.NewMessage {
			if traceOf(m.Headers) == "" {
				m = proto.CloneOf(m)
				m.Headers = append(m.Headers, &streampb.Header{Name: traceHeader, Value: string(trace)})
			}
			return m
		}))
		if !o.retryWithoutTrace() {
			return response
		}
	}
	return attempt(messages)
}

// StreamMessage is a stored message of a stream.
type StreamMessage[V any] struct {
	Sequence uint64
	Subject  string
	Value    V
	Headers  []Header
	// Time is when the message was published.
	Time time.Time
}

func (s *Stream[V]) message(o *operation, m *streampb.Message) StreamMessage[V] {
	if m == nil {
		return StreamMessage[V]{}
	}
	headers := convert(m.Headers, func(h *streampb.Header) Header { return Header{h.Name, h.Value} })
	return StreamMessage[V]{m.Sequence, m.Subject, decode(o, s.codec, m.Payload), headers, time.UnixMilli(int64(m.TimeMs))}
}

// Get returns the message with a sequence number, or [ErrNotFound].
func (s *Stream[V]) Get(ctx context.Context, sequence uint64) (StreamMessage[V], error) {
	return s.get(ctx, sequence, "")
}

// Last returns the last message of a subject, or [ErrNotFound].
func (s *Stream[V]) Last(ctx context.Context, subject string) (StreamMessage[V], error) {
	return s.get(ctx, 0, subject)
}

func (s *Stream[V]) get(ctx context.Context, sequence uint64, subject string) (StreamMessage[V], error) {
	o := s.plain(ctx)
	request := &streampb.GetRequest{Primitive: o.ref, Sequence: sequence, Subject: subject}
	return result(o, s.message(o, read[streampb.GetResponse](o, "Get", request).Message))
}

// Messages lists the messages from a sequence number on whose subjects match a filter. An empty filter matches all.
// Options: [Limit], [NewestFirst], [Since].
func (s *Stream[V]) Messages(ctx context.Context, from uint64, filter string, options ...Option) iter.Seq2[StreamMessage[V], error] {
	page := func(o *operation, sequence uint64) ([]*streampb.Message, uint64, bool) {
		request := &streampb.ListRequest{
			Primitive: o.ref, Sequence: sequence, Filter: filter, Limit: o.pageLimit(), NewestFirst: o.has(optNewestFirst), SinceMs: o.since,
		}
		response := read[streampb.ListResponse](o, "List", request)
		return response.Messages, response.NextSequence, response.NextSequence != 0
	}
	return listing(s.begin(ctx, options, optLimit|optNewestFirst|optSince), paged(from, page), s.message)
}

// StreamInfo is the size of a stream.
type StreamInfo struct{ Messages, Bytes, FirstSequence, LastSequence, Subjects, Consumers uint64 }

// Info returns the size of the stream.
func (s *Stream[V]) Info(ctx context.Context) (StreamInfo, error) {
	o := s.plain(ctx)
	i := read[streampb.InfoResponse](o, "Info", &streampb.InfoRequest{Primitive: o.ref})
	return result(o, StreamInfo{i.Messages, i.Bytes, i.FirstSequence, i.LastSequence, i.Subjects, i.Consumers})
}

// Remove removes one message, and reports whether it existed.
func (s *Stream[V]) Remove(ctx context.Context, sequence uint64, options ...Option) (bool, error) {
	o := s.beginWrite(ctx, options, 0)
	request := &streampb.RemoveRequest{Primitive: o.ref, Sequence: sequence}
	return result(o, write[streampb.RemoveResponse](o, "Remove", request).Removed)
}

// Purge selects the messages to remove from a stream.
type Purge struct {
	// Filter is required. ">" matches all subjects.
	Filter string
	// Before selects only messages before this sequence number.
	Before uint64
	// Keep spares this many of the last messages that match.
	Keep uint64
}

// Purge removes messages, oldest first, and returns their number.
func (s *Stream[V]) Purge(ctx context.Context, purge Purge, options ...Option) (int, error) {
	o, removed := s.beginWrite(ctx, options, 0), 0
	request := &streampb.PurgeRequest{Primitive: o.ref, Filter: purge.Filter, BeforeSequence: purge.Before, Keep: purge.Keep}
	switch purge.Filter {
	case "":
		o.invalid(`the Filter of the purge is empty: use a subject or pattern, or ">" for all subjects`)
	case ">":
		request.Filter = "" // The node then need not read the messages.
	}
	for {
		response := write[streampb.PurgeResponse](o, "Purge", request)
		if removed += int(response.Removed); response.FromSequence == 0 {
			return result(o, removed)
		}
		request.FromSequence, request.BeforeSequence, request.Keep = response.FromSequence, response.BeforeSequence, 0
	}
}

// StreamEvent is a change of a stream: [Appended], [Removed], [Purged], [Delivered], [GaveUp], [Failed] or [Deleted].
type StreamEvent struct {
	Change Change
	// Count is the number of appended, purged or delivered messages.
	Count int
	// Sequence is that of the last appended message, or of the one that was removed or has failed.
	Sequence uint64
	// Consumer is the one for which a message has failed.
	Consumer string
}

// Watch delivers the changes from now on. It does not consume messages. Options: [After].
func (s *Stream[V]) Watch(ctx context.Context, options ...Option) (*Watcher[StreamEvent], error) {
	return watch(s.begin(ctx, options, optAfter), func(event *commandpb.Event) StreamEvent {
		e := event.GetStream()
		count := max(int(e.GetAppended().GetCount()), int(e.GetPurged().GetCount()), len(e.GetDelivered().GetDeliveries()))
		sequence := max(e.GetAppended().GetLastSequence(), e.GetRemoved().GetSequence(), e.GetFailed().GetSequence())
		return StreamEvent{changeOf(e), count, sequence, e.GetFailed().GetConsumer()}
	})
}
