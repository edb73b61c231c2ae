package waymaker

import (
	"bytes"
	"context"
	"io"
	"time"

	synod "github.com/synod-dev/synod/src/sdk/go"
)

// ObjectStoreConfig describes an object store.
type ObjectStoreConfig struct {
	Name string
	// TTL removes an object this long after it was stored. 0 means no expiry.
	TTL time.Duration `json:",omitempty"`
}

func (c ObjectStoreConfig) name() (string, string) { return "object", c.Name }

func (c ObjectStoreConfig) primitive(client *synod.Client, name string) primitive {
	return client.Objects(name)
}

func (c ObjectStoreConfig) configure(ctx context.Context, client *synod.Client, name string) error {
	return client.Objects(name).Configure(ctx, synod.CollectionConfig{DefaultTTL: c.TTL})
}

// ObjectInfo describes an object.
type ObjectInfo = synod.Object

// ObjectStore stores large data in chunks. Both directions check the SHA-256.
type ObjectStore struct{ objects *synod.Objects }

func (c *Client) objectStore(ctx context.Context, mode mode, config ObjectStoreConfig) (*ObjectStore, error) {
	return opened(ctx, c, mode, config, func(_ ObjectStoreConfig, name string) *ObjectStore {
		return &ObjectStore{c.synod.Objects(name)}
	})
}

// CreateObjectStore creates an object store.
func (c *Client) CreateObjectStore(ctx context.Context, config ObjectStoreConfig) (*ObjectStore, error) {
	return c.objectStore(ctx, create, config)
}

// GetOrCreateObjectStore returns an object store, and creates it if there is none.
func (c *Client) GetOrCreateObjectStore(ctx context.Context, config ObjectStoreConfig) (*ObjectStore, error) {
	return c.objectStore(ctx, getOrCreate, config)
}

// Put stores an object, which replaces one of the same name.
func (s *ObjectStore) Put(ctx context.Context, name string, content []byte) (ObjectInfo, error) {
	return s.PutStream(ctx, name, bytes.NewReader(content))
}

// PutStream is like Put for the content of a reader.
func (s *ObjectStore) PutStream(ctx context.Context, name string, content io.Reader) (ObjectInfo, error) {
	return wrapped(s.objects.Put(ctx, name, content))
}

// Get returns the content of an object, or the code "not_found".
func (s *ObjectStore) Get(ctx context.Context, name string) ([]byte, error) {
	reader, err := s.GetStream(ctx, name)
	if err != nil {
		return nil, err
	}
	return io.ReadAll(reader)
}

// GetStream is like Get, and reads chunk by chunk.
func (s *ObjectStore) GetStream(ctx context.Context, name string) (io.Reader, error) {
	reader, err := s.objects.Get(ctx, name)
	if err != nil {
		return nil, wrap(err)
	}
	return objectReader{reader}, nil
}

type objectReader struct{ io.Reader }

func (r objectReader) Read(p []byte) (int, error) { return wrapped(r.Reader.Read(p)) }

// Info describes an object, or returns the code "not_found".
func (s *ObjectStore) Info(ctx context.Context, name string) (ObjectInfo, error) {
	return wrapped(s.objects.Info(ctx, name))
}

// Delete removes an object, or returns the code "not_found".
func (s *ObjectStore) Delete(ctx context.Context, name string) error {
	existed, err := s.objects.Remove(ctx, name)
	if err == nil && !existed {
		return errorf(synod.ErrNotFound, "object %q not found", name)
	}
	return wrap(err)
}

// List describes all objects in the order of their names.
func (s *ObjectStore) List(ctx context.Context) ([]ObjectInfo, error) {
	return wrapped(synod.Collect(s.objects.List(ctx)))
}
