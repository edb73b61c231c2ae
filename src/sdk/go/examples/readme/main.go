// The program of the README. It needs a running group: start `synod dev` first, or run it in a pod.
package main

import (
	"context"
	"fmt"
	"log"
	"time"

	synod "github.com/synod-dev/synod/src/sdk/go"
)

func main() {
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	client, err := synod.Connect(ctx)
	if err != nil {
		return err
	}
	defer client.Close()

	users := synod.MapOf(client, "users", synod.Text)
	version, err := users.Put(ctx, "alice", "1", synod.TTL(time.Minute))
	if err != nil {
		return err
	}
	if _, err := users.Put(ctx, "alice", "2", synod.IfVersion(version)); err != nil {
		return err
	}

	guard, err := client.Lock("deploy").Acquire(ctx, synod.Wait(5*time.Second))
	if err != nil {
		return err
	}
	fmt.Println("deploying with fence", guard.Fence())
	return guard.Release(ctx)
}
