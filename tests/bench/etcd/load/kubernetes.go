package main

// The requests of kube-apiserver: conditional updates, a watch on every member, and periodic compaction.

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"flag"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"synod.dev/bench/measure"
)

var (
	caFile       = flag.String("ca-file", "", "PEM file of CA certificates for verifying the members; no TLS without it")
	watchMembers = flag.Bool("watch-members", false, "watch all keys on every member, with previous values")
	compactEvery = flag.Duration("compact-every", 0, "interval of compactions; 0 for none")
	// The last known revision of each key, as in the cache of kube-apiserver. It is 0 if the key does not exist.
	revisions []atomic.Int64
)

// tlsConfig returns nil for connections without TLS.
func tlsConfig() (*tls.Config, error) {
	if *caFile == "" {
		return nil, nil
	}
	certificates, err := os.ReadFile(*caFile)
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(certificates) {
		return nil, fmt.Errorf("no certificate in %q", *caFile)
	}
	return &tls.Config{RootCAs: roots}, nil
}

// startKubernetes starts the parts of the load that the flags select.
func startKubernetes(ctx context.Context, client *clientv3.Client) error {
	if *operation == "update" {
		if err := readRevisions(ctx, client); err != nil {
			return err
		}
	}
	if *watchMembers {
		for endpoint := range strings.SplitSeq(*endpoints, ",") {
			member, err := dial(endpoint)
			if err != nil {
				return err
			}
			watch(clientv3.WithRequireLeader(ctx), member, clientv3.WithPrevKV())
		}
	}
	if *compactEvery > 0 {
		go compactPeriodically(ctx, client)
	}
	return nil
}

func readRevisions(ctx context.Context, client *clientv3.Client) error {
	revisions = make([]atomic.Int64, *keys)
	const page = 1000
	for first := int64(0); first < *keys; first += page {
		found, err := client.Get(ctx, key(first), clientv3.WithRange(key(min(first+page, *keys))), clientv3.WithKeysOnly())
		if err != nil {
			return err
		}
		for _, entry := range found.Kvs {
			number, err := strconv.ParseInt(string(entry.Key), 10, 64)
			if err != nil {
				return err
			}
			revisions[number].Store(entry.ModRevision)
		}
	}
	return nil
}

// update writes a key if its revision is the known one. After a conflict, it tries again with the current revision.
func update(ctx context.Context, client *clientv3.Client, number int64, value string) error {
	name, known := key(number), revisions[number].Load()
	for {
		response, err := client.Txn(ctx).
			If(clientv3.Compare(clientv3.ModRevision(name), "=", known)).
			Then(clientv3.OpPut(name, value)).
			Else(clientv3.OpGet(name)).
			Commit()
		if err != nil {
			return err
		}
		if response.Succeeded {
			revisions[number].Store(response.Header.Revision)
			return nil
		}
		known = 0
		for _, current := range response.Responses[0].GetResponseRange().Kvs {
			known = current.ModRevision
		}
	}
}

// compactPeriodically removes the revisions that are older than one interval.
func compactPeriodically(ctx context.Context, client *clientv3.Client) {
	ticks := time.Tick(*compactEvery)
	for compacted := int64(0); ctx.Err() == nil; {
		current, err := client.Get(ctx, key(0))
		<-ticks
		if err == nil && current.Header.Revision > compacted {
			compacted = current.Header.Revision
			_, err = client.Compact(ctx, compacted)
		}
		if err != nil {
			measure.Fail(fmt.Errorf("cannot compact: %w", err))
		}
	}
}
