// A load generator for NATS JetStream, with the operations "stream" and "queue" and the output of `synod bench`.
//
// The stream and its durable consumer have a replica on every server, in files. Like the client of Synod, the load
// generator connects to the leader.
package main

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"synod.dev/bench/measure"
)

// The name of the stream, its subject and its consumer.
const name = "bench"

// As in src/cli/src/bench/operation.rs.
const (
	streamFetch    = 100
	streamFetchMax = 128
	streamLenMax   = 100_000
	pushBytes      = 256 << 10
	pushMax        = 128
)

var (
	endpoints   = flag.String("endpoints", "127.0.0.1:4222", "host:port of every server, separated by commas")
	operation   = flag.String("operation", "stream", "stream or queue")
	clients     = flag.Int("clients", 64, "number of concurrent operations")
	connections = flag.Int("connections", 4, "number of connections")
	// The number of messages in the queue that no client has claimed.
	unclaimed atomic.Int64
)

func main() {
	flag.Parse()
	if err := run(context.Background()); err != nil {
		fmt.Fprintln(os.Stderr, "error:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context) error {
	config := jetstream.StreamConfig{Name: name, Storage: jetstream.FileStorage}
	var newClient func(jetstream.JetStream, jetstream.Consumer, *rand.Rand) (measure.Client, error)
	switch *operation {
	case "stream":
		config.MaxMsgs, newClient = streamLenMax, streamClient
	case "queue":
		config.Retention, newClient = jetstream.WorkQueuePolicy, queueClient
	default:
		return fmt.Errorf("unknown operation %q: use stream or queue", *operation)
	}
	leader, err := create(ctx, config)
	if err != nil {
		return err
	}
	var all []measure.Client
	for first := range *connections {
		js, err := connect(leader)
		if err != nil {
			return err
		}
		for number := first; number < *clients; number += *connections {
			consumer, err := js.Consumer(ctx, name, name)
			if err != nil {
				return err
			}
			client, err := newClient(js, consumer, rand.New(rand.NewPCG(2, uint64(number))))
			if err != nil {
				return err
			}
			all = append(all, client)
		}
	}
	return measure.Run(*operation, all, nil)
}

func connect(endpoint string) (jetstream.JetStream, error) {
	connection, err := nats.Connect(endpoint)
	if err != nil {
		return nil, err
	}
	return jetstream.New(connection, jetstream.WithPublishAsyncTimeout(5*time.Second))
}

// create creates the stream and its consumer, and returns the endpoint of the leader of the stream.
func create(ctx context.Context, config jetstream.StreamConfig) (string, error) {
	var js jetstream.JetStream
	var err error
	servers := map[string]string{}
	for endpoint := range strings.SplitSeq(*endpoints, ",") {
		if js, err = connect(endpoint); err != nil {
			return "", err
		}
		defer js.Conn().Close()
		servers[js.Conn().ConnectedServerName()] = endpoint
	}
	config.Replicas = len(servers)
	stream, err := js.CreateStream(ctx, config)
	// New servers report that they are healthy before their leader knows all of them.
	for deadline := time.Now().Add(30 * time.Second); err != nil && time.Now().Before(deadline); {
		time.Sleep(100 * time.Millisecond)
		stream, err = js.CreateStream(ctx, config)
	}
	if err != nil {
		return "", fmt.Errorf("cannot create the stream: %w", err)
	}
	// A durable consumer has as many replicas as its stream.
	_, err = stream.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: name, AckPolicy: jetstream.AckExplicitPolicy})
	if err != nil {
		return "", fmt.Errorf("cannot create the consumer: %w", err)
	}
	cluster := stream.CachedInfo().Cluster
	if cluster == nil || servers[cluster.Leader] == "" {
		return "", fmt.Errorf("the leader of the stream is not among %q", *endpoints)
	}
	return servers[cluster.Leader], nil
}

// streamClient publishes a message. After every 100th message, it also reads from the consumer and acknowledges.
func streamClient(js jetstream.JetStream, consumer jetstream.Consumer, random *rand.Rand) (measure.Client, error) {
	return func(ctx context.Context) error {
		published, err := js.Publish(ctx, name, []byte(measure.Value(random)))
		if err != nil || published.Sequence%streamFetch != 1 {
			return err
		}
		batch, err := consumer.FetchNoWait(streamFetchMax)
		if err != nil {
			return err
		}
		// Synod confirms all acknowledgements at once, so wait only for the confirmation of the last one.
		var last jetstream.Msg
		for message := range batch.Messages() {
			if last != nil {
				if err := last.Ack(); err != nil {
					return err
				}
			}
			last = message
		}
		if err := batch.Error(); err != nil || last == nil {
			return err
		}
		return last.DoubleAck(ctx)
	}, nil
}

// queueClient receives a message and waits until its acknowledgement is confirmed. It first fills an empty queue.
func queueClient(js jetstream.JetStream, consumer jetstream.Consumer, random *rand.Rand) (measure.Client, error) {
	// The client library recommends this for work queues. Unlike Fetch, it does not subscribe for each message.
	messages, err := consumer.Messages(jetstream.PullMaxMessages(1))
	if err != nil {
		return nil, err
	}
	return func(ctx context.Context) error {
		if unclaimed.Add(-1) < 0 {
			if err := push(ctx, js, random); err != nil {
				return err
			}
		}
		message, err := messages.Next(jetstream.NextContext(ctx))
		if err != nil {
			return err
		}
		return message.DoubleAck(ctx)
	}, nil
}

// push publishes many messages at once, and waits until all are acknowledged.
func push(ctx context.Context, js jetstream.JetStream, random *rand.Rand) (err error) {
	count := min(max(pushBytes/max(len(measure.Value(random)), 1), 1), pushMax)
	futures := make([]jetstream.PubAckFuture, count)
	for i := range futures {
		if futures[i], err = js.PublishAsync(name, []byte(measure.Value(random))); err != nil {
			return err
		}
	}
	for _, future := range futures {
		select {
		case <-future.Ok():
		case err := <-future.Err():
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	unclaimed.Add(int64(count))
	return nil
}
