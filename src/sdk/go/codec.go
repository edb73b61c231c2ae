package synod

import (
	"encoding/json"
	"fmt"
	"strconv"
)

// Codec converts between the values of a program and the bytes that a primitive stores.
type Codec[V any] interface {
	Encode(V) ([]byte, error)
	Decode([]byte) (V, error)
}

type codec[V any] struct {
	encode func(V) ([]byte, error)
	decode func([]byte) (V, error)
}

func (c codec[V]) Encode(value V) ([]byte, error) { return c.encode(value) }
func (c codec[V]) Decode(data []byte) (V, error)  { return c.decode(data) }

// NewCodec returns the codec with these two functions.
func NewCodec[V any](encode func(V) ([]byte, error), decode func([]byte) (V, error)) Codec[V] {
	return codec[V]{encode, decode}
}

var (
	// Bytes stores bytes as they are.
	Bytes = NewCodec(unchanged, unchanged)
	// Text stores the bytes of strings.
	Text = NewCodec(
		func(text string) ([]byte, error) { return []byte(text), nil },
		func(data []byte) (string, error) { return string(data), nil },
	)
	// Int stores integers as decimal text, as [Map.Increment] and [Hash.Increment] do.
	Int = NewCodec(
		func(number int64) ([]byte, error) { return strconv.AppendInt(nil, number, 10), nil },
		func(data []byte) (int64, error) { return strconv.ParseInt(string(data), 10, 64) },
	)
)

func unchanged(data []byte) ([]byte, error) { return data, nil }

// JSON stores values with [encoding/json].
func JSON[V any]() Codec[V] {
	return NewCodec(
		func(value V) ([]byte, error) { return json.Marshal(value) },
		func(data []byte) (value V, err error) { err = json.Unmarshal(data, &value); return },
	)
}

// DecodeError is the cause of an [ErrInvalid] for stored values that the codec rejects. A call that takes several values
// returns the other ones with the error.
type DecodeError struct {
	// Data has the bytes of each rejected value, because the call might have removed them from the primitive.
	Data [][]byte
	// Err is the first error of the codec.
	Err error
}

// Error returns only the type of the codec's error. Its message can quote the value, which must not get into a log.
func (e *DecodeError) Error() string { return fmt.Sprintf("the codec has returned a %T", e.Err) }

// Unwrap returns the error of the codec.
func (e *DecodeError) Unwrap() error { return e.Err }
