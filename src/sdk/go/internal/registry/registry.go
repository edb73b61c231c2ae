// Package registry has the descriptors of the generated messages. They stay out of the global registries of protobuf,
// where they would conflict with those of etcd's client, or of a program that generates the same files.
package registry

import "google.golang.org/protobuf/reflect/protoregistry"

// Only the init functions of the generated packages change the registries.
var (
	Files = new(protoregistry.Files)
	Types = new(protoregistry.Types)
)
