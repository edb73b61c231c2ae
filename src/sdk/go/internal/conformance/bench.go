package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	synod "github.com/synod-dev/synod/src/sdk/go"
)

func bench(ctx context.Context, client *synod.Client, seconds string) error {
	length, err := time.ParseDuration(seconds + "s")
	if err != nil {
		return err
	}
	m, value, start := client.Map("bench"), make([]byte, 256), time.Now()
	failures := make([]error, 64)
	var puts atomic.Int64
	var callers sync.WaitGroup
	for i := range failures {
		callers.Go(func() {
			for failures[i] == nil && time.Since(start) < length {
				_, failures[i] = m.Put(ctx, "key-"+strconv.Itoa(rand.N(100_000)), value)
				puts.Add(1)
			}
		})
	}
	callers.Wait()
	if err := errors.Join(failures...); err != nil {
		return err
	}
	fmt.Printf("%.0f\n", float64(puts.Load())/time.Since(start).Seconds())
	return nil
}
