// Checks the package concurrency of the Go client, with one session on each of three nodes.
package main

import (
	"context"
	"strconv"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/client/v3/concurrency"
)

const rounds = 30

func sessions(t *testing.T) (all []*concurrency.Session) {
	addresses, _ := start(t, "replicas: 3")
	for _, address := range addresses {
		all = append(all, must(concurrency.NewSession(connect(t, address, ""))))
	}
	return all
}

// Checks that concurrent calls of a function that increments the key "counter" lose no increment.
func count(t *testing.T, increment func(*concurrency.Session)) {
	all := sessions(t)
	must(all[0].Client().Put(ctx, "counter", "0"))
	var running sync.WaitGroup
	for _, session := range all {
		running.Go(func() {
			for range rounds {
				increment(session)
			}
		})
	}
	running.Wait()
	if got := must(all[0].Client().Get(ctx, "counter")).Kvs[0].Value; string(got) != strconv.Itoa(3*rounds) {
		t.Errorf("counted %s, expected %d", got, 3*rounds)
	}
}

func next(number string) string { return strconv.Itoa(must(strconv.Atoi(number)) + 1) }

func TestMutexProtectsCounter(t *testing.T) {
	count(t, func(session *concurrency.Session) {
		c, mutex := session.Client(), concurrency.NewMutex(session, "mutex")
		must(0, mutex.Lock(ctx))
		must(c.Put(ctx, "counter", next(string(must(c.Get(ctx, "counter")).Kvs[0].Value))))
		must(0, mutex.Unlock(ctx))
	})
}

func TestSTMProtectsCounter(t *testing.T) {
	count(t, func(session *concurrency.Session) {
		must(concurrency.NewSTM(session.Client(), func(stm concurrency.STM) error {
			stm.Put("counter", next(stm.Get("counter")))
			return nil
		}))
	})
}

func TestElectionPassesToNextCandidateWhenSessionExpires(t *testing.T) {
	all := sessions(t)
	short := must(concurrency.NewSession(all[0].Client(), concurrency.WithTTL(5)))
	first, second := concurrency.NewElection(short, "election"), concurrency.NewElection(all[1], "election")
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	observer := concurrency.NewElection(all[2], "election")
	leaders := observer.Observe(ctx)
	observes := func(expected string) {
		t.Helper()
		if got := (<-leaders).Kvs; len(got) != 1 || string(got[0].Value) != expected {
			t.Fatalf("observed %v, expected %s", got, expected)
		}
	}
	must(0, first.Campaign(ctx, "first"))
	observes("first")
	must(0, first.Proclaim(ctx, "changed"))
	observes("changed")
	short.Orphan()
	must(0, second.Campaign(ctx, "second"))
	fails(t, concurrency.ErrElectionNotLeader)(nil, first.Proclaim(ctx, "stale"))
	observes("second")
	must(0, second.Resign(ctx))
	fails(t, concurrency.ErrElectionNoLeader)(observer.Leader(ctx))
}
