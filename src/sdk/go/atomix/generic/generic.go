// Package generic has the encodings of keys, values and elements for the package atomix.
//
// Without one, strings and byte slices are stored as they are, and other types as JSON. Encoded keys and elements must be UTF-8.
package generic

import synod "github.com/synod-dev/synod/src/sdk/go"

// Type converts between T and the stored bytes. Every codec of the package synod is one.
type Type[T any] = synod.Codec[T]

// String stores the bytes of strings.
func String() Type[string] { return synod.Text }

// Bytes stores bytes as they are.
func Bytes() Type[[]byte] { return synod.Bytes }

// JSON stores values with [encoding/json].
func JSON[T any]() Type[T] { return synod.JSON[T]() }
