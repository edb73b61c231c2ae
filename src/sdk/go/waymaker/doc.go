// Package waymaker runs programs that were written for the Go client of waymaker on Synod. They change their import, and
// use the address of a Synod node. New programs use the package synod.
//
// Locks are the Synod locks of the same name. Other names get a prefix, such as "kv." or "stream.", so that a bucket
// and a stream can share a name. The map "waymaker.catalog" has their configurations.
//
// A Create method succeeds if the name exists with the same configuration, and returns the code "already_exists" if it
// has another one. A GetOrCreate method accepts any existing configuration.
package waymaker
