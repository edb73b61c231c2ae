// Package leaderlock lets the leader election of client-go and controller-runtime keep its record in Synod, instead of
// a Lease of Kubernetes.
//
// The guarantees are those of client-go: candidates measure the lease with their own clocks, and there is no fencing
// token. Programs that need one use [synod.Election.Lead].
package leaderlock

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/tools/leaderelection/resourcelock"

	synod "github.com/synod-dev/synod/src/sdk/go"
)

var resource = schema.GroupResource{Group: "synod.dev", Resource: "values"}

// Lock is the view of one candidate. It stores the record as JSON in a [synod.Value], with compare-and-set.
type Lock struct {
	value           *synod.Value[resourcelock.LeaderElectionRecord]
	group, identity string

	mu sync.Mutex
	// The record as this candidate has last read or written it.
	version uint64
	holder  string
}

var _ resourcelock.Interface = (*Lock)(nil)

// New returns the lock in the value with a name. Each candidate needs an identity of its own. Close the client only after
// the election has ended, so that ReleaseOnCancel can write.
func New(client *synod.Client, name, identity string) *Lock {
	value := synod.ValueOf(client, name, synod.JSON[resourcelock.LeaderElectionRecord]())
	return &Lock{value: value, group: client.Group(), identity: identity}
}

// Get returns the record, and bytes that change with each write.
func (l *Lock) Get(ctx context.Context) (*resourcelock.LeaderElectionRecord, []byte, error) {
	current, err := l.value.Get(ctx)
	if errors.Is(err, synod.ErrNotFound) {
		return nil, nil, apierrors.NewNotFound(resource, l.value.Name())
	} else if err != nil {
		return nil, nil, err
	}
	l.observe(current.Version, current.Value)
	// Candidates compare these bytes to notice a renewal. The times in JSON have only whole seconds.
	return &current.Value, strconv.AppendUint(nil, current.Version, 10), nil
}

// Create writes the first record.
func (l *Lock) Create(ctx context.Context, record resourcelock.LeaderElectionRecord) error {
	version, err := l.value.Insert(ctx, record)
	if errors.Is(err, synod.ErrAlreadyExists) {
		return apierrors.NewAlreadyExists(resource, l.value.Name())
	} else if err == nil {
		l.observe(version, record)
	}
	return err
}

// Update replaces the record, unless it has changed since this candidate has read or written it.
func (l *Lock) Update(ctx context.Context, record resourcelock.LeaderElectionRecord) error {
	l.mu.Lock()
	expected, holder := l.version, l.holder
	l.mu.Unlock()
	if expected == 0 {
		return errors.New("leaderlock: the record is unknown: call Get or Create before Update")
	}
	// A candidate that stops can still take itself for the leader after it has read the record of the next one.
	if record.HolderIdentity == "" && holder != l.identity {
		return apierrors.NewConflict(resource, l.value.Name(), fmt.Errorf("the leader is %q", holder))
	}
	version, err := l.value.Set(ctx, record, synod.IfVersion(expected))
	if errors.Is(err, synod.ErrConflict) {
		return apierrors.NewConflict(resource, l.value.Name(), err)
	} else if err == nil {
		l.observe(version, record)
	}
	return err
}

func (l *Lock) observe(version uint64, record resourcelock.LeaderElectionRecord) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.version, l.holder = version, record.HolderIdentity
}

// RecordEvent does nothing, because there is no object of Kubernetes for the event. client-go logs the same facts.
func (l *Lock) RecordEvent(string) {}

// Identity returns the identity of the candidate.
func (l *Lock) Identity() string { return l.identity }

// Describe returns the group and the name of the value.
func (l *Lock) Describe() string { return l.group + "/" + l.value.Name() }
