// Package synod is the Go client of Synod, a coordination service for Kubernetes.
//
// [Connect] returns a [Client] of one group. Its methods return handles of primitives, such as [Client.Map] and
// [Client.Lock]. Functions such as [MapOf] return handles whose values have a Go type, through a [Codec]. Handles
// cost nothing to create, and the first write creates the primitive. Clients and handles are safe for concurrent use.
//
// A call is retried across lost connections and leader changes until the deadline of its context. Without a deadline,
// the timeout of the client applies. A retried write is executed once.
//
// Failed calls return an [*Error]. Test its code with [errors.Is], for example errors.Is(err, synod.ErrNotFound).
//
// Listings are iterators that fetch their pages as needed. They yield an error with a zero value.
package synod
