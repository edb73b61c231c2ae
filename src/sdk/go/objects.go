package synod

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"hash"
	"io"
	"iter"
	"time"

	"github.com/synod-dev/synod/src/sdk/go/internal/pb/commandpb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/objectspb"
	"github.com/synod-dev/synod/src/sdk/go/internal/pb/typespb"
)

// chunkBytes is the size of the parts of an upload, unless the group allows only smaller values.
const chunkBytes = 512 << 10

// Objects stores large data under names. Uploads and downloads continue across lost connections, and the timeout of the
// client applies to each chunk.
type Objects struct{ handle }

// Object describes a stored object.
type Object struct {
	Name     string
	Size     int64
	SHA256   []byte
	Version  uint64
	Modified time.Time
	Metadata string
}

func object(_ *operation, o *objectspb.Object) Object {
	if o == nil {
		return Object{}
	}
	return Object{o.Name, int64(o.Size), o.Sha256, o.Version, time.UnixMilli(int64(o.ModifiedMs)), o.Metadata}
}

// Objects returns the object store with a name.
func (c *Client) Objects(name string) *Objects {
	return &Objects{c.handle(typespb.Kind_KIND_OBJECTS, "objects.v1.Objects", name)}
}

// Configure creates the store, or replaces its options.
func (s *Objects) Configure(ctx context.Context, config CollectionConfig) error {
	o := s.plain(ctx)
	return o.setOptions(&commandpb.Options{OfType: &commandpb.Options_Objects{Objects: config.wire(o)}})
}

// Config returns the options of the store.
func (s *Objects) Config(ctx context.Context) (CollectionConfig, error) {
	options, err := s.options(ctx)
	return collectionConfig(options.GetObjects()), err
}

// Put stores the content of a reader. The object becomes visible when it is complete, and replaces one of the same name.
// An error of the reader is the cause of an [ErrInvalid]. Options: [Metadata], [TTL], [IfVersion], [UploadID].
func (s *Objects) Put(ctx context.Context, name string, content io.Reader, options ...Option) (Object, error) {
	o := s.beginWrite(ctx, options, optMetadata|optTTL|optIfVersion|optUploadID)
	commit := &objectspb.CommitRequest{
		Primitive: o.ref, Name: name, UploadId: rand.Text(), Metadata: o.metadata, ExpectedVersion: o.version, TtlMs: o.ttl,
	}
	abort := func() {
		// The program can resume an upload with its own ID.
		if !o.has(optUploadID) {
			o.client.cleanUp("an upload to "+s.Name(), 0, func(ctx context.Context) error { return s.AbortUpload(ctx, commit.UploadId) })
		}
	}
	digest := sha256.New()
	if o.has(optUploadID) {
		commit.UploadId = o.uploadID
		o.skipUploaded(commit, io.TeeReader(content, digest))
	}
	o.upload(commit, content, digest, &undo{giveBack: abort})
	stored := write[objectspb.CommitResponse](o, "Commit", commit).Object
	if o.err != nil {
		abort()
	}
	return result(o, object(o, stored))
}

// AbortUpload removes the data of an upload with an [UploadID]. It succeeds if there is none.
func (s *Objects) AbortUpload(ctx context.Context, id string) error {
	o := s.plain(ctx)
	read[objectspb.AbortResponse](o, "Abort", &objectspb.AbortRequest{Primitive: o.ref, UploadId: id})
	return o.failure()
}

// skipUploaded reads the part of the content that the group has. The commit compares its SHA-256.
func (o *operation) skipUploaded(commit *objectspb.CommitRequest, content io.Reader) {
	uploaded := read[objectspb.UploadedResponse](o, "Uploaded", &objectspb.UploadedRequest{Primitive: o.ref, UploadId: commit.UploadId})
	commit.Chunks, commit.Size = uploaded.Chunks, uploaded.Size
	if _, err := io.CopyN(io.Discard, content, int64(uploaded.Size)); err != nil {
		o.invalid("cannot read the %d bytes of %q that upload %q already has: %w", uploaded.Size, commit.Name, commit.UploadId, err)
	}
}

// upload appends the content, and describes it in the commit. A chunk is safe to repeat, and has no visible effect.
func (o *operation) upload(commit *objectspb.CommitRequest, content io.Reader, digest hash.Hash, abort *undo) {
	size := chunkBytes
	var buffer bytes.Buffer
	for ended := false; o.err == nil; {
		if !ended {
			_, err := io.CopyN(&buffer, content, int64(size-buffer.Len()))
			if ended = err == io.EOF; err != nil && !ended {
				o.invalid("cannot read the content of %q: %w", commit.Name, err)
			}
		}
		chunk := buffer.Bytes()[:min(size, buffer.Len())]
		if len(chunk) == 0 || o.err != nil {
			break
		}
		request := &objectspb.AppendRequest{Primitive: o.ref, UploadId: commit.UploadId, Number: commit.Chunks, Data: chunk}
		send[objectspb.AppendResponse](o, call{method: "Append", request: request, undo: abort})
		if o.err != nil && o.err.Code == ErrInvalid && len(chunk) > 256 {
			o.err, size = nil, len(chunk)/2
			continue
		}
		digest.Write(buffer.Next(len(chunk)))
		commit.Chunks, commit.Size = commit.Chunks+1, commit.Size+uint64(len(chunk))
	}
	commit.Sha256 = digest.Sum(nil)
}

// ObjectReader reads one version of an object. It holds no resources, so it needs no Close.
type ObjectReader struct {
	Object
	operation *operation
	wire      *objectspb.Object
	next      uint64
	chunk     []byte
	digest    hash.Hash
}

// Get returns a reader of an object, or [ErrNotFound]. The context also applies to its reads.
func (s *Objects) Get(ctx context.Context, name string) (*ObjectReader, error) {
	o := s.plain(ctx)
	wire := o.objectInfo(name)
	if o.err != nil {
		return nil, o.err
	}
	return &ObjectReader{Object: object(o, wire), operation: o, wire: wire, digest: sha256.New()}, nil
}

// Read implements [io.Reader]. At the end, it returns [ErrCorrupt] instead of [io.EOF] if the SHA-256 differs. It returns
// [ErrNotFound] if the object was replaced and the group has removed the old content.
func (r *ObjectReader) Read(p []byte) (int, error) {
	for o := r.operation; len(r.chunk) == 0; r.next++ {
		if o.err != nil {
			return 0, o.err
		}
		if r.next == r.wire.Chunks {
			if !bytes.Equal(r.digest.Sum(nil), r.wire.Sha256) {
				return 0, errorf(ErrCorrupt, "the content of %q does not match its SHA-256", r.Name)
			}
			return 0, io.EOF
		}
		request := &objectspb.ReadRequest{Primitive: o.ref, Content: r.wire.Content, Number: r.next}
		r.chunk = send[objectspb.ReadResponse](o, call{method: "Read", request: request, alone: true}).Data
		r.digest.Write(r.chunk)
	}
	n := copy(p, r.chunk)
	r.chunk = r.chunk[n:]
	return n, nil
}

func (o *operation) objectInfo(name string) *objectspb.Object {
	return read[objectspb.InfoResponse](o, "Info", &objectspb.InfoRequest{Primitive: o.ref, Name: name}).Object
}

// Info describes an object, or returns [ErrNotFound].
func (s *Objects) Info(ctx context.Context, name string) (Object, error) {
	o := s.plain(ctx)
	return result(o, object(o, o.objectInfo(name)))
}

// List describes the objects in the order of their names. Options: [Prefix], [From], [Before], [Limit].
func (s *Objects) List(ctx context.Context, options ...Option) iter.Seq2[Object, error] {
	page := func(o *operation, after string) ([]*objectspb.Object, string, bool) {
		response := read[objectspb.ListResponse](o, "List", &objectspb.ListRequest{
			Primitive: o.ref, Prefix: orZero(o.prefix), After: after, Limit: o.pageLimit(), Start: o.from, End: o.before,
		})
		return response.Objects, last(response.Objects).GetName(), response.More
	}
	return listing(s.begin(ctx, options, optRange), paged("", page), object)
}

// Remove removes an object, and reports whether it existed. Options: [IfVersion].
func (s *Objects) Remove(ctx context.Context, name string, options ...Option) (bool, error) {
	o := s.beginVersioned(ctx, options, 0)
	return result(o, write[objectspb.DeleteResponse](o, "Delete", &objectspb.DeleteRequest{Primitive: o.ref, Name: name}).Deleted)
}

// ObjectEvent is a change of an object store: [Stored], [Deleted] or [Cleared].
type ObjectEvent struct {
	Change Change
	// Object has only its name after Deleted.
	Object
}

// Watch delivers the changes from now on. Options: [Key], [Prefix], [After].
func (s *Objects) Watch(ctx context.Context, options ...Option) (*Watcher[ObjectEvent], error) {
	o := s.begin(ctx, options, optWatchKeys)
	return watch(o, func(event *commandpb.Event) ObjectEvent {
		e := event.GetObjects()
		changed := object(o, e.GetStored().GetObject())
		changed.Name = cmp.Or(changed.Name, e.GetDeleted().GetName())
		return ObjectEvent{changeOf(e), changed}
	})
}
