package synod_test

import (
	"context"
	"errors"
	"net"
	"sync"
	"testing"
	"time"

	synod "github.com/synod-dev/synod/src/sdk/go"
	"github.com/synod-dev/synod/src/sdk/go/internal/expect"
)

func TestLazyClientReadsEnvironmentAtFirstSuccessfulCall(t *testing.T) {
	defer expect.Run(t)
	expect.Is(expect.Err(synod.New(synod.WithAddresses())), synod.ErrInvalid)
	ctx, client := t.Context(), expect.Must(synod.New())
	defer client.Close()
	counter, changed := client.Counter("c"), client.ConnectionChanged()
	client.Map("m").Transaction().Insert("key", nil)
	t.Setenv("SYNOD_GROUP", "missing")
	expect.Is(expect.Err(counter.Get(ctx)), synod.ErrNotFound)
	expect.Is(expect.Err(client.Queue("q").Receive(ctx)), synod.ErrNotFound)
	expect.True(!client.Connected())
	t.Setenv("SYNOD_GROUP", "")
	t.Setenv("SYNOD_APPLICATION", t.Name())
	var callers sync.WaitGroup
	for range 8 {
		callers.Go(func() {
			defer expect.Run(t)
			expect.Must(counter.Increment(ctx, 1, synod.IfFence("l", 1)))
		})
	}
	callers.Wait()
	expect.Receive(changed)
	expect.Equal(expect.All(client.Primitives(ctx)), "[{c counter}]")
	expect.Is(expect.Err(synod.Existing(client.Counter("other")).Get(ctx)), synod.ErrNotFound)
	expect.Must(client.Election("e").Campaign(ctx, "a", synod.LeaseTime(time.Hour)))
	expect.OK(client.Close())
	observer := group.Client(t, synod.WithApplication(t.Name()))
	expect.Equal(expect.Must(observer.Counter("c").Get(ctx)), 8)
	expect.Equal(expect.Must(observer.Election("e").Get(ctx)).Leader, "")
}

func TestLazyWorkerWaitsForFirstConnectionUntilClose(t *testing.T) {
	defer expect.Run(t)
	t.Parallel()
	logs := &logs{}
	down := synod.WithDialer(func(context.Context, string) (net.Conn, error) { return nil, errors.New("the network is down") })
	client := expect.Must(synod.New(synod.WithAddresses(group.Addresses...), down, synod.WithTimeout(50*time.Millisecond), logs.option()))
	ended := errorOf(t, func() error {
		return client.Queue("q").Work(t.Context(), func(context.Context, *synod.Message[[]byte]) error { return nil })
	})
	expect.Eventually(func() bool { return logs.has("cannot connect, will retry") })
	expect.OK(client.Close())
	expect.Is(expect.Receive(ended), synod.ErrCancelled)
}
