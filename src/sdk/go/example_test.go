package synod_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	synod "github.com/synod-dev/synod/src/sdk/go"
)

// run gives an example a client.
func run(example func(context.Context, *synod.Client) error) {
	ctx := context.Background()
	client, err := synod.Connect(ctx, synod.WithApplication("examples"))
	if err != nil {
		log.Panic(err)
	}
	defer client.Close()
	if err := example(ctx, client); err != nil {
		fmt.Println(err)
	}
}

func ExampleMapOf() {
	run(func(ctx context.Context, client *synod.Client) error {
		type User struct{ City string }
		users := synod.MapOf(client, "users", synod.JSON[User]())
		if _, err := users.Put(ctx, "alice", User{City: "Oslo"}); err != nil {
			return err
		}
		for entry, err := range users.Entries(ctx, synod.Prefix("a")) {
			if err != nil {
				return err
			}
			fmt.Println(entry.Key, entry.Value.City)
		}
		return nil
	})
	// Output: alice Oslo
}

func ExampleLock_Acquire() {
	run(func(ctx context.Context, client *synod.Client) error {
		guard, err := client.Lock("deploy").Acquire(ctx, synod.Wait(5*time.Second))
		if err != nil {
			return err
		}
		defer guard.Release(ctx)

		work := guard.Context(ctx) // canceled if the lock is lost
		release := synod.ValueOf(client, "release", synod.Text)
		_, err = release.Set(work, "v2", synod.IfFence("deploy", guard.Fence()))

		fmt.Println(guard.Held())
		return err
	})
	// Output: true
}

func ExampleElection_Campaign() {
	run(func(ctx context.Context, client *synod.Client) error {
		leadership, err := client.Election("scheduler").Campaign(ctx, "worker-1")
		if err != nil {
			return err
		}
		fmt.Println("leading:", leadership.Held())
		return leadership.Resign(ctx)
	})
	// Output: leading: true
}

func ExampleElection_Lead() {
	run(func(ctx context.Context, client *synod.Client) error {
		plan := synod.ValueOf(client, "plan", synod.Text)
		defer func() { fmt.Println(plan.Exists(ctx)) }()

		return client.Election("scheduler").Lead(ctx, "pod-0", func(ctx context.Context, l *synod.Leadership) error {
			_, err := plan.Set(ctx, "nightly", synod.IfFence("scheduler", l.Term()))
			return err
		})
	})
	// Output: true <nil>
}

func ExampleMap_Watch() {
	run(func(ctx context.Context, client *synod.Client) error {
		prices := synod.MapOf(client, "prices", synod.Int)
		if _, err := prices.Put(ctx, "apple", 3); err != nil {
			return err
		}

		watcher, err := prices.Watch(ctx, synod.Initial())
		if err != nil {
			return err
		}
		for event, err := range watcher.All() {
			if err != nil {
				return err
			}
			if event.Change == synod.Synced {
				break
			}
			fmt.Println(event.Change, event.Key, event.Value)
		}
		return nil
	})
	// Output: present apple 3
}

func ExampleMap_LocalCopy() {
	run(func(ctx context.Context, client *synod.Client) error {
		if _, err := synod.MapOf(client, "flags", synod.Text).Put(ctx, "sale", "on"); err != nil {
			return err
		}

		flags, err := synod.MapOf(client, "flags", synod.Text).LocalCopy(ctx)
		if err != nil {
			return err
		}
		defer flags.Close()
		sale, err := flags.Get("sale")
		fmt.Println(sale.Value, flags.Current())
		return err
	})
	// Output: on true
}

func ExampleQueue_Consume() {
	run(func(ctx context.Context, client *synod.Client) error {
		jobs := synod.QueueOf(client, "jobs", synod.Text)
		if _, err := jobs.PushAll(ctx, []string{"resize", "stop"}); err != nil {
			return err
		}

		messages, err := jobs.Consume(ctx, synod.Visibility(time.Minute))
		if err != nil {
			return err
		}
		for message, err := range messages.All() {
			if err != nil {
				return err
			}
			fmt.Println(message.Value)
			if err := message.Ack(ctx); err != nil || message.Value == "stop" {
				return err
			}
		}
		return nil
	})
	// Output:
	// resize
	// stop
}

func ExampleQueue_Work() {
	run(func(ctx context.Context, client *synod.Client) error {
		jobs := synod.QueueOf(client, "images", synod.Text)
		if err := jobs.Push(ctx, "cat.png"); err != nil {
			return err
		}
		ctx, stop := context.WithCancel(ctx)
		defer stop()
		resize := func(_ context.Context, name string) error {
			defer stop()
			fmt.Println("resizing", name)
			return nil
		}

		return jobs.Work(ctx, func(ctx context.Context, job *synod.Message[string]) error {
			return resize(ctx, job.Value)
		}, synod.Concurrency(8))
	})
	// Output: resizing cat.png
}

func ExampleQueue_Enqueue() {
	run(func(ctx context.Context, client *synod.Client) error {
		jobs := synod.QueueOf(client, "invoices", synod.Text)

		pushed, err := jobs.Enqueue(ctx, "send", synod.JobID("invoice-17"), synod.JobHeader("tenant", "acme"))
		if err != nil {
			return err
		}
		job, found, err := jobs.Job(ctx, pushed.ID)
		if found {
			fmt.Println(job.State, job.Record.Headers["tenant"])
		}
		return err
	})
	// Output: ready acme
}

func ExampleError() {
	run(func(ctx context.Context, client *synod.Client) error {
		err := client.Counter("stock").CompareAndSet(ctx, 5, 4)
		var failure *synod.Error
		switch {
		case errors.Is(err, synod.ErrConflict):
			fmt.Println("the stock has changed")
		case errors.As(err, &failure) && failure.MayHaveHappened:
			fmt.Println("read the stock before another attempt")
		}
		return nil
	})
	// Output: the stock has changed
}
