package synod_test

import (
	"context"
	"testing"
	"time"

	synod "github.com/synod-dev/synod/src/sdk/go"
	"github.com/synod-dev/synod/src/sdk/go/internal/expect"
)

func TestLocalCopyOutlivesItsContextAndEndsWithClose(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	prices := client.Map("prices")
	expect.Must(prices.Put(ctx, "apple", []byte("3")))
	expect.Must(prices.Put(ctx, "broken", []byte("x")))
	loading, cancel := context.WithCancel(ctx)
	raw, numbers := expect.Must(prices.LocalCopy(loading)), expect.Must(synod.MapOf(client, "prices", synod.Int).LocalCopy(loading))
	cancel()
	expect.Must(raw.Get("apple")).Value[0] = '4'
	expect.Equal(string(expect.Must(raw.Get("apple")).Value), "3")
	expect.Is(expect.Err(raw.Get("pear")), synod.ErrNotFound)
	expect.Is(expect.Err(numbers.Get("broken")), synod.ErrInvalid)
	entries, err := numbers.Entries()
	expect.Is(err, synod.ErrInvalid)
	expect.Equal(len(entries), 1)

	expect.Must(prices.Clear(ctx))
	expect.Eventually(func() bool { return len(expect.Must(raw.Entries())) == 0 })
	raw.Close()
	expect.Is(expect.Err(raw.Get("apple")), synod.ErrCancelled)
	expect.Equal([]bool{raw.Current(), numbers.Current()}, []bool{false, true})
	expect.Is(expect.Err(prices.LocalCopy(ctx, synod.MaxBytes(0))), synod.ErrInvalid)
	expect.Is(expect.Err(prices.LocalCopy(loading)), synod.ErrCancelled)
}

func TestLocalCopySurvivesChangesThatExceedItsLimitForAMoment(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	prices := synod.MapOf(client, "prices", synod.Text)
	expect.Must(prices.Put(ctx, "old", "1"))
	local := expect.Must(prices.LocalCopy(ctx, synod.MaxBytes(150)))
	// Both keys are on one partition.
	expect.Must(prices.Transaction().Put("new7", "2").Remove("old").Commit(ctx))
	expect.Eventually(func() bool {
		entries := expect.Must(local.Entries())
		return len(entries) == 1 && entries[0].Key == "new7" && local.Current()
	})
}

func TestMapChangesTTLAndValueSeparately(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	sessions := synod.MapOf(client, "sessions", synod.Text)
	expect.Is(sessions.Expire(ctx, "ada", time.Hour), synod.ErrNotFound)
	expect.Must(sessions.Put(ctx, "ada", "a", synod.TTL(time.Hour), synod.KeepTTL()))
	expect.Is(expect.Err(sessions.Update(ctx, "ada", "b", synod.TTL(time.Hour), synod.KeepTTL())), synod.ErrInvalid)
	expect.Is(expect.Err(sessions.Transaction().Put("ada", "b", synod.KeepTTL()).Commit(ctx)), synod.ErrInvalid)
	version := expect.Must(sessions.Update(ctx, "ada", "b", synod.KeepTTL()))
	expect.OK(sessions.Persist(ctx, "ada"))
	expect.Equal(expect.Must(sessions.Get(ctx, "ada")), synod.Versioned[string]{Value: "b", Version: version})
	events := expect.Must(sessions.Watch(ctx))
	expect.OK(sessions.Expire(ctx, "ada", time.Millisecond))
	expect.Equal(expect.Must(events.Next()).Change, synod.Expired)
}
