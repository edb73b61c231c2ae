package synod_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	synod "github.com/synod-dev/synod/src/sdk/go"
	"github.com/synod-dev/synod/src/sdk/go/internal/expect"
)

func TestQueue(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	queue := synod.QueueOf(client, "jobs", synod.Text)
	expect.OK(queue.Configure(ctx, synod.QueueConfig{MaxDeliveries: 2}))
	events := expect.Must(queue.Watch(ctx))
	expect.Equal(expect.Must(queue.PushAll(ctx, []string{"a", "b", "c"})), 3)
	expect.OK(queue.Push(ctx, "urgent", synod.Priority(9)))
	expect.Equal(expect.Must(events.Next()), "{pushed 3}")
	var ready [][]any
	for _, job := range expect.All(queue.Jobs(ctx, synod.JobReady, synod.Limit(2))) {
		ready = append(ready, []any{job.Value, job.Record.Deliveries, job.Priority, job.DeadLetterID})
	}
	expect.Equal(ready, "[[urgent 0 9 0] [a 0 0 0]]")
	for deliveries := 1; deliveries <= 2; deliveries++ {
		message := expect.Must(queue.Receive(ctx))[0]
		expect.Equal(message.Deliveries, deliveries)
		expect.OK(message.Extend(ctx, time.Hour))
		expect.OK(message.Reject(ctx))
		expect.Is(message.Ack(ctx), synod.ErrNotHeld)
	}
	expect.Equal(expect.All(queue.Jobs(ctx, synod.JobDead))[0].Value, "urgent")
	expect.Equal(expect.Must(queue.Redrive(ctx)), 1)
	expect.Equal(expect.Must(queue.Pop(ctx, synod.Count(2))), "[urgent a]")
	value, _, err := queue.Move(ctx, "other")
	expect.Equal(expect.Must(value, err), "b")
	expect.Equal(counts(ctx, queue), synod.QueueStatus{Ready: 1})
	expect.Equal(expect.Must(queue.Clear(ctx)), 1)
	expect.Equal(expect.Must(queue.Receive(ctx, synod.Wait(50*time.Millisecond))), "[]")
	expect.OK(queue.Push(ctx, "late", synod.Delay(200*time.Millisecond)))
	expect.OK(expect.Must(queue.Receive(ctx, synod.Wait(expect.Patience)))[0].Ack(ctx))
}

func TestConsumeHoldsOnlyItsCountAndWithdrawsOnClose(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	queue := synod.QueueOf(client, "jobs", synod.Int)
	expect.Must(queue.PushAll(ctx, []int64{0, 1, 2, 3, 4}))
	messages := expect.Must(queue.Consume(ctx, synod.Count(2), synod.Visibility(time.Hour)))
	for i := range 5 {
		message := expect.Must(messages.Next())
		expect.Equal(message.Value, i)
		expect.True(expect.Must(queue.Status(ctx)).Running <= 2)
		expect.OK(message.Ack(ctx))
	}
	expect.Eventually(func() bool { return expect.Must(queue.Status(ctx)).Waiting == 1 })
	messages.Close()
	expect.Eventually(func() bool { return expect.Must(queue.Status(ctx)).Waiting == 0 })
}

func TestUndecodableMessagesAreNotLost(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	texts, numbers := synod.QueueOf(client, "q", synod.Text), synod.QueueOf(client, "q", synod.Int)
	expect.Must(texts.PushAll(ctx, []string{"x", "1", "y", "z", "2"}))
	values, err := numbers.Pop(ctx, synod.Count(3))
	var rejected *synod.DecodeError
	expect.True(errors.As(err, &rejected), err)
	expect.True(!strings.Contains(err.Error(), `"x"`), err)
	expect.Equal([]any{values, rejected.Data}, []any{"[1]", [][]byte{[]byte("x"), []byte("y")}})
	messages := expect.Must(numbers.Consume(ctx))
	expect.Is(expect.Err(messages.Next()), synod.ErrInvalid)
	expect.Equal(expect.Must(messages.Next()).Value, 2)
}

func TestStream(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	stream := synod.StreamOf(client, "orders", synod.Text)
	expect.OK(stream.Configure(ctx, synod.StreamConfig{Subjects: []string{"orders.>"}, MaxAge: time.Hour}))
	expect.Equal(expect.Must(stream.Config(ctx)).MaxAge, time.Hour)
	events := expect.Must(stream.Watch(ctx))
	expect.Equal(expect.Must(stream.Publish(ctx, "orders.eu", "book")), 1)
	expect.Is(expect.Err(stream.Publish(ctx, "orders.eu", "pen", synod.IfVersion(0))), synod.ErrConflict)
	lamp := []synod.Publication[string]{{Subject: "orders.us", Value: "lamp", ID: "1", Headers: []synod.Header{{Name: "a", Value: "b"}}}}
	expect.Equal(expect.Must(stream.PublishAll(ctx, lamp)), "[{2 false}]")
	expect.Equal(expect.Must(stream.PublishAll(ctx, lamp)), "[{2 true}]")
	expect.Equal(expect.Must(stream.Last(ctx, "orders.us")).Headers, "[{a b}]")
	expect.Equal(expect.All(stream.Messages(ctx, 0, "orders.eu"))[0].Value, "book")
	expect.Equal(expect.Must(events.Next()), synod.StreamEvent{Change: synod.Appended, Count: 1, Sequence: 1})

	expect.Is(expect.Err(stream.Consumer("billing").Fetch(ctx)), synod.ErrNotFound)
	expect.Is(expect.Err(expect.Must(stream.Consumer("billing").Consume(ctx)).Next()), synod.ErrNotFound)
	consumer := expect.Must(stream.CreateConsumer(ctx, "billing", synod.ConsumerConfig{AckWait: time.Hour}))
	fetched := expect.Must(consumer.Fetch(ctx, synod.Count(5), synod.Wait(time.Second)))
	expect.Equal(expect.Must(consumer.Info(ctx)).Pending, 2)
	expect.OK(fetched[0].Extend(ctx))
	expect.OK(fetched[0].Ack(ctx))
	expect.OK(fetched[1].Reject(ctx))
	pushed := expect.Must(expect.Must(consumer.Consume(ctx)).Next())
	expect.Equal([]any{pushed.Value, pushed.Deliveries}, "[lamp 2]")
	expect.OK(pushed.Fail(ctx))
	expect.OK(consumer.Delete(ctx))
	expect.True(expect.Must(stream.Remove(ctx, 1)))
	expect.Is(expect.Err(stream.Get(ctx, 1)), synod.ErrNotFound)
	expect.Equal(expect.Must(stream.Purge(ctx, synod.Purge{Filter: ">"})), 1)
	expect.Equal(expect.Must(stream.Info(ctx)).LastSequence, 2)
}

func TestQueueSettlesByReceiptAndRedrivesOneDeadLetter(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	queue := synod.QueueOf(client, "q", synod.Text)
	expect.Must(queue.PushAll(ctx, []string{"a", "b", "c", "d"}))
	var receipts []uint64
	for _, message := range expect.Must(queue.Receive(ctx, synod.Count(4), synod.MaxDeliveries(1))) {
		receipts = append(receipts, message.Receipt())
	}
	expect.OK(queue.Extend(ctx, receipts[0], time.Hour))
	expect.Equal(expect.Must(queue.Ack(ctx, receipts[:2])), 2)
	expect.Is(queue.Extend(ctx, receipts[0], time.Hour), synod.ErrNotHeld)
	expect.Equal(expect.Must(queue.Reject(ctx, receipts)), 2)
	dead := expect.All(queue.Jobs(ctx, synod.JobDead))
	first, second := fmt.Sprint("@dead-", dead[0].DeadLetterID), fmt.Sprint("@dead-", dead[1].DeadLetterID)
	job, found, err := queue.Job(ctx, second)
	expect.True(found && err == nil && job.Record.ID == dead[1].Record.ID, job, err)
	expect.Equal(expect.Must(queue.Cancel(ctx, first)), synod.JobDead)
	expect.Equal(expect.Must(queue.Retry(ctx, first)), "")
	_, found, err = queue.Job(ctx, first)
	expect.True(!found && err == nil, err)
	expect.Equal(expect.Must(queue.Retry(ctx, second)), synod.JobDead)
	expect.Equal(expect.Must(queue.Pop(ctx, synod.Count(4))), "[d]")
}

func TestConsumerSettlesByReceiptAndRedrivesFailedMessages(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	stream := synod.StreamOf(client, "s", synod.Int)
	consumer := expect.Must(stream.CreateConsumer(ctx, "c", synod.ConsumerConfig{AckWait: time.Hour}))
	for i := range int64(5) {
		expect.Must(stream.Publish(ctx, "a", i))
	}
	expect.Equal(expect.Must(consumer.Backlog(ctx)), 5)
	var receipts [][]byte
	for _, delivery := range expect.Must(consumer.Fetch(ctx, synod.Count(5))) {
		receipts = append(receipts, delivery.Receipt())
	}
	receipts[0] = expect.Must(consumer.Extend(ctx, receipts[0]))
	expect.Equal(expect.Must(consumer.Ack(ctx, receipts[:2])), 2)
	expect.Is(expect.Err(consumer.Extend(ctx, receipts[0])), synod.ErrNotHeld)
	expect.Equal(expect.Must(consumer.Fail(ctx, receipts[:4])), 2)
	expect.Equal(expect.Must(consumer.Reject(ctx, receipts, synod.Delay(time.Hour))), 1)
	failed := expect.All(consumer.Failed(ctx))
	expect.True(expect.Must(consumer.Discard(ctx, failed[0].Sequence)) && expect.Must(consumer.Redrive(ctx, failed[1].Sequence)))
	expect.Equal(expect.All(consumer.Failed(ctx)), "[]")

	again := expect.Must(consumer.Fetch(ctx, synod.Wait(expect.Patience)))[0]
	expect.Equal(again.Value, 3)
	sweep(ctx, func(ctx context.Context, _ int) { _ = again.Extend(ctx) })
	expect.OK(again.Ack(ctx))
}

func TestFollowDeliversStoredAndNewMessagesUntilDeletion(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	stream := synod.StreamOf(client, "s", synod.Int)
	publish := func(from, to int64) {
		for i := from; i <= to; i++ {
			expect.Must(stream.PublishAll(ctx, []synod.Publication[int64]{{Subject: "other"}, {Subject: "a", Value: i}}))
		}
	}
	publish(1, 3)
	expect.Is(expect.Err(stream.Follow(ctx, 0, "a..b")), synod.ErrInvalid)
	messages := expect.Must(stream.Follow(ctx, 3, "a"))
	publish(4, 10)
	for i := int64(2); i <= 20; i++ {
		expect.Equal(expect.Must(messages.Next()).Value, i)
		if i >= 10 && i < 20 {
			publish(i+1, i+1)
		}
	}
	expect.OK(stream.Delete(ctx))
	expect.Is(expect.Err(messages.Next()), synod.ErrCompacted)
}

func TestSubscriptionWorksWithContextsAndSelect(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	counter := client.Counter("c")
	events := expect.Must(counter.Watch(ctx))
	cursor := events.Cursor()
	short, cancel := context.WithTimeout(ctx, time.Millisecond)
	defer cancel()
	expect.Is(expect.Err(events.NextContext(short)), context.DeadlineExceeded)
	expect.Must(counter.Increment(ctx, 1))
	expect.Receive(events.Ready())
	expect.Equal(expect.Must(expect.Must(counter.Watch(ctx, synod.After(events.Cursor()))).Next()), "{1 0}")
	expect.Equal(expect.Must(events.NextContext(ctx)), "{1 0}")
	expect.True(events.Cursor() != cursor)
	ready := events.Ready()
	select {
	case <-ready:
		t.Error("ready without an event")
	default:
	}
	events.Close()
	expect.Receive(ready)
	expect.Is(expect.Err(events.Next()), synod.ErrCancelled)
}

func TestSubscriptionExtendsWaitingMessages(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	queue := synod.QueueOf(client, "q", synod.Text)
	expect.Must(queue.PushAll(ctx, []string{"a", "b"}))
	messages := expect.Must(queue.Consume(ctx, synod.Count(2), synod.Visibility(4*time.Second)))
	expect.Equal(expect.Must(messages.Next()).Value, "a")
	// Only the message that the program has taken comes back.
	expect.Equal(expect.Must(queue.Receive(ctx, synod.Wait(expect.Patience), synod.Count(2)))[0].Value, "a")
	expect.Equal(expect.Must(queue.Receive(ctx, synod.Wait(time.Second))), "[]")
	expect.OK(expect.Must(messages.Next()).Ack(ctx))
}

func TestFullWorkQueueRejectsUnlessItDiscardsAndCounts(t *testing.T) {
	defer expect.Run(t)
	ctx, client := start(t)
	stream := synod.StreamOf(client, "s", synod.Text)
	config := synod.StreamConfig{Retention: synod.RetainAsWorkQueue, MaxMessages: 1}
	expect.OK(stream.Configure(ctx, config))
	consumer := expect.Must(stream.CreateConsumer(ctx, "c", synod.ConsumerConfig{}))
	expect.Must(stream.Publish(ctx, "a", "1"))
	expect.Is(expect.Err(stream.Publish(ctx, "a", "2")), synod.ErrResourceExhausted)
	config.DiscardOld = true
	expect.OK(stream.Configure(ctx, config))
	expect.Must(stream.Publish(ctx, "a", "3"))
	expect.Equal(expect.Must(consumer.Info(ctx)).Outcomes.Expired, uint64(1))
}
