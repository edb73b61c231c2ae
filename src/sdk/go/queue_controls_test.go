package synod_test

import (
	"testing"
	"time"

	synod "github.com/synod-dev/synod/src/sdk/go"
	"github.com/synod-dev/synod/src/sdk/go/internal/expect"
)

func TestPauseOutlastsOptionsAndDeliveriesAreCounted(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	queue := synod.QueueOf(client, "q", synod.Text)
	expect.Equal(expect.Must(queue.Pause(ctx)), false)
	expect.OK(queue.Configure(ctx, synod.QueueConfig{MaxRate: new(uint32(5)), RatePeriod: new(time.Minute), DeadMaxAge: new(time.Hour)}))
	expect.OK(queue.Configure(ctx, synod.QueueConfig{MaxDeliveries: 3}))
	config := expect.Must(queue.Config(ctx))
	expect.Equal([]any{config.MaxDeliveries, *config.MaxRate, *config.RatePeriod, *config.DeadMaxAge}, []any{3, 5, time.Minute, time.Hour})
	expect.OK(queue.Configure(ctx, synod.QueueConfig{MaxRate: new(uint32(0)), DeadMaxAge: new(time.Duration(0))}))
	expect.Equal(expect.Must(queue.Config(ctx)), synod.QueueConfig{})
	expect.Must(queue.Enqueue(ctx, "a"))
	paused := expect.Must(queue.Status(ctx))
	expect.Equal(paused, synod.QueueStatus{Ready: 1, OldestReadyAge: paused.OldestReadyAge, Paused: true})
	expect.Equal(expect.Must(queue.Resume(ctx)), true)
	workOnce(ctx, queue.Work, nil)
	done := expect.Must(queue.Status(ctx))
	expect.Equal([]any{done.Paused, done.Suspects, done.Outcomes}, []any{false, 0, synod.DeliveryCounts{Succeeded: 1}})
}
