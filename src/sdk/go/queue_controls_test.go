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
	controls := synod.QueueControls{MaxRate: 5, RatePeriod: time.Minute, DeadMaxAge: time.Hour}
	expect.Equal(expect.Must(queue.Pause(ctx)), false)
	expect.OK(queue.ConfigureWith(ctx, synod.QueueConfig{}, controls))
	expect.OK(queue.Configure(ctx, synod.QueueConfig{MaxDeliveries: 3}))
	expect.Equal(expect.Must(queue.Controls(ctx)), controls)
	expect.OK(queue.ConfigureWith(ctx, synod.QueueConfig{}, synod.QueueControls{}))
	expect.Equal(expect.Must(queue.Controls(ctx)), synod.QueueControls{})
	expect.Must(queue.Enqueue(ctx, "a"))
	expect.Equal(expect.Must(queue.Activity(ctx)), synod.QueueActivity{Paused: true})
	expect.Equal(expect.Must(queue.Resume(ctx)), true)
	workOnce(ctx, queue.Work, nil)
	expect.Equal(expect.Must(queue.Activity(ctx)), synod.QueueActivity{Outcomes: synod.DeliveryCounts{Succeeded: 1}})
}
