package waymaker

import (
	"context"
	"time"

	synod "github.com/synod-dev/synod/src/sdk/go"
)

// RetentionPolicy says when a stream removes a message.
type RetentionPolicy = synod.Retention

// The retention policies.
const (
	RetentionLimits    = synod.RetainUntilLimits // When it exceeds a limit.
	RetentionInterest  = synod.RetainForInterest // Also after all consumers have acknowledged it.
	RetentionWorkQueue = synod.RetainAsWorkQueue // Also after one consumer has acknowledged it.
)

// StreamConfig describes a stream. A limit of 0 or less means no limit.
type StreamConfig struct {
	Name string
	// Subjects are filters, one of which each message must match. Empty allows all subjects.
	Subjects                             []string        `json:",omitempty"`
	Retention                            RetentionPolicy `json:",omitempty"`
	MaxMsgs, MaxBytes, MaxMsgsPerSubject int64           `json:",omitempty"`
	MaxMsgSize, MaxConsumers             int64           `json:",omitempty"`
	MaxAge                               time.Duration   `json:",omitempty"`
	// DiscardNew rejects messages that exceed a limit, instead of removing the oldest ones. That is the default
	// unless the retention is [RetentionLimits].
	DiscardNew bool `json:",omitempty"`
	// DiscardOld removes the oldest messages at a limit, even if consumers wait for them.
	DiscardOld bool `json:",omitempty"`
	// DuplicateWindow is how long a message ID prevents duplicates. Defaults to 2 minutes.
	DuplicateWindow time.Duration `json:",omitempty"`
}

func (c StreamConfig) name() (string, string) { return "stream", c.Name }

func (c StreamConfig) primitive(client *synod.Client, name string) primitive {
	return client.Stream(name)
}

func (c StreamConfig) configure(ctx context.Context, client *synod.Client, name string) error {
	return client.Stream(name).Configure(ctx, synod.StreamConfig{
		Subjects: c.Subjects, Retention: c.Retention, MaxMessages: limit(c.MaxMsgs), MaxBytes: limit(c.MaxBytes),
		MaxMessagesPerSubject: limit(c.MaxMsgsPerSubject), MaxMessageBytes: limit(c.MaxMsgSize),
		MaxConsumers: limit(c.MaxConsumers), MaxAge: max(c.MaxAge, 0), RejectNew: c.DiscardNew, DuplicateWindow: c.DuplicateWindow,
		DiscardOld: c.DiscardOld,
	})
}

func limit(n int64) uint64 { return uint64(max(n, 0)) }

// Stream is a log of messages with subjects.
type Stream struct {
	name   string
	stream *synod.Stream[[]byte]
}

func (c *Client) stream(ctx context.Context, mode mode, config StreamConfig) (*Stream, error) {
	return opened(ctx, c, mode, config, func(_ StreamConfig, name string) *Stream {
		return &Stream{config.Name, c.synod.Stream(name)}
	})
}

// CreateStream creates a stream.
func (c *Client) CreateStream(ctx context.Context, config StreamConfig) (*Stream, error) {
	return c.stream(ctx, create, config)
}

// GetOrCreateStream returns a stream, and creates it if there is none.
func (c *Client) GetOrCreateStream(ctx context.Context, config StreamConfig) (*Stream, error) {
	return c.stream(ctx, getOrCreate, config)
}

// GetStream returns an existing stream, or the code "not_found".
func (c *Client) GetStream(ctx context.Context, name string) (*Stream, error) {
	return c.stream(ctx, get, StreamConfig{Name: name})
}

// DeleteStream deletes a stream with its messages and consumers.
func (c *Client) DeleteStream(ctx context.Context, name string) error {
	return remove(ctx, c, StreamConfig{Name: name})
}

// PublishAck confirms that a message is stored.
type PublishAck struct {
	Stream   string
	Sequence uint64
	// Duplicate is set if a message with the same ID existed.
	Duplicate bool
}

// Header is a name and a value in a message.
type Header = synod.Header

// Publication is a message with optional headers, ID and condition.
type Publication = synod.Publication[[]byte]

// Publish adds a message.
func (s *Stream) Publish(ctx context.Context, subject string, payload []byte) (PublishAck, error) {
	return s.PublishMessage(ctx, Publication{Subject: subject, Value: payload})
}

// PublishMessage is like Publish for a message with headers or an ID.
func (s *Stream) PublishMessage(ctx context.Context, message Publication) (PublishAck, error) {
	published, err := s.stream.PublishAll(ctx, []Publication{message})
	if err != nil {
		return PublishAck{}, wrap(err)
	}
	return PublishAck{s.name, published[0].Sequence, published[0].Duplicate}, nil
}

// Info returns the size of the stream.
func (s *Stream) Info(ctx context.Context) (synod.StreamInfo, error) {
	return wrapped(s.stream.Info(ctx))
}

// Purge removes all messages, and returns their number.
func (s *Stream) Purge(ctx context.Context) (int, error) {
	return wrapped(s.stream.Purge(ctx, synod.Purge{Filter: ">"}))
}
