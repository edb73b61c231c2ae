package waymaker_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/synod-dev/synod/src/sdk/go/waymaker"
)

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func ExampleClient_AcquireLock() {
	ctx := context.Background()
	client, err := waymaker.Connect(ctx, group.Addresses[0])
	check(err)
	defer client.Close()

	lock, err := client.AcquireLock(ctx, "nightly-export", waymaker.LockConfig{LeaseTTL: time.Minute, Scope: waymaker.ScopeQuorum})
	if waymaker.IsServerCode(err, "expired") {
		return // Another process exports.
	}
	check(err)
	defer lock.Unlock(ctx)
	defer lock.SpawnRenewal(20 * time.Second).Stop()
	for part := 1; part <= 2 && !lock.IsLost(); part++ {
		fmt.Println("exporting part", part, "with a fencing token:", lock.FenceToken() > 0)
	}
	// Output:
	// exporting part 1 with a fencing token: true
	// exporting part 2 with a fencing token: true
}

func ExampleBucket_WatchAll() {
	ctx := context.Background()
	client, err := waymaker.Connect(ctx, group.Addresses[0])
	check(err)
	defer client.Close()

	flags, err := client.GetOrCreateKV(ctx, waymaker.KVConfig{Name: "flags"})
	check(err)
	_, err = flags.Put(ctx, "dark-mode", []byte("on"))
	check(err)
	watcher, err := flags.WatchAll(ctx)
	check(err)
	defer watcher.Stop()
	watcher.MarkExisting() // Without it, the loop continues with the changes.
	for event, err := watcher.Next(); err == nil && event != (waymaker.KVEvent{}); event, err = watcher.Next() {
		fmt.Printf("%s is %s\n", event.Put.Key, event.Put.Value)
	}
	// Output: dark-mode is on
}

func ExampleConsumer_Messages() {
	ctx := context.Background()
	client, err := waymaker.Connect(ctx, group.Addresses[0])
	check(err)
	defer client.Close()

	parcels, err := client.GetOrCreateStream(ctx, waymaker.StreamConfig{Name: "parcels", Retention: waymaker.RetentionLimits})
	check(err)
	_, err = parcels.Publish(ctx, "parcels.oslo", []byte("shipped"))
	check(err)
	tracker, err := parcels.GetOrCreateConsumer(ctx, waymaker.ConsumerConfig{
		DurableName: "tracker", DeliverPolicy: waymaker.DeliverAll, AckWait: time.Minute,
	})
	check(err)
	messages, err := tracker.Messages(ctx)
	check(err)
	defer messages.Stop()
	message, err := messages.Next()
	check(err)
	fmt.Printf("%s: %s\n", message.Subject, message.Payload)
	check(message.Ack(ctx))
	// Output: parcels.oslo: shipped
}
