package synod

import (
	"io"
	"iter"
)

// Collect returns all elements of a listing, or those before its first error.
func Collect[T any](listing iter.Seq2[T, error]) ([]T, error) {
	var all []T
	for element, err := range listing {
		if err != nil {
			return all, err
		}
		all = append(all, element)
	}
	return all, nil
}

// chunks iterates over the elements of the responses of a feed, and ends its stream.
func chunks[R any, T any, P message[R]](f *feed, elements func(P) []T) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		defer f.disconnect()
		var failure error
		end := f.observe()
		defer func() { end(failure) }()
		for {
			response := P(new(R))
			if err := f.receive(response); err == io.EOF {
				return
			} else if failure = err; err != nil {
				yield(*new(T), err)
				return
			}
			for _, element := range elements(response) {
				if !yield(element, nil) {
					return
				}
			}
		}
	}
}

// listing iterates over a source up to the limit of the operation, and converts the elements. Each iteration gets its
// own copy of the operation, so that a listing can be used again.
func listing[W, T any](
	template *operation, source func(*operation) iter.Seq2[W, error], element func(*operation, W) T,
) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		o := new(*template)
		if o.err != nil {
			yield(*new(T), o.err)
			return
		}
		count := 0
		for wire, err := range source(o) {
			if err != nil {
				yield(*new(T), err)
				return
			}
			if count++; !yield(item(o, element(o, wire))) || count == o.limit {
				return
			}
		}
	}
}

// paged is a source that reads page by page. A page gets the position that the previous one has returned, or first.
func paged[W, Position any](
	first Position, page func(*operation, Position) (elements []W, next Position, more bool),
) func(*operation) iter.Seq2[W, error] {
	return func(o *operation) iter.Seq2[W, error] {
		return func(yield func(W, error) bool) {
			for position, more := first, true; more; {
				var elements []W
				if elements, position, more = page(o, position); o.err != nil {
					yield(*new(W), o.err)
					return
				}
				for _, element := range elements {
					if !yield(element, nil) {
						return
					}
				}
			}
		}
	}
}

// pageLimit returns the size of a page for the limit of the listing. 0 is the greatest size.
func (o *operation) pageLimit() uint32 { return uint32(min(o.limit, 1000)) }

func same[T any](_ *operation, value T) T { return value }

// last returns the last element, or the zero value.
func last[T any](elements []T) (element T) {
	if len(elements) > 0 {
		element = elements[len(elements)-1]
	}
	return element
}

// first returns the first element, or the zero value.
func first[T any](elements []T) (element T) {
	if len(elements) > 0 {
		element = elements[0]
	}
	return element
}
