package synod_test

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/synod-dev/synod/src/sdk/go/internal/expect"
	"github.com/synod-dev/synod/src/sdk/go/internal/registry"
)

// A program panics at its start if it generates a file or a message that is in the global registries.
func TestDescriptorsAreNotGlobal(t *testing.T) {
	defer expect.Run(t)
	expect.True(registry.Files.NumFiles() > 20)
	for file := range protoregistry.GlobalFiles.RangeFiles {
		expect.True(strings.HasPrefix(file.Path(), "grpc/") || strings.HasPrefix(file.Path(), "google/"), file.Path())
	}
	registry.Types.RangeMessages(func(message protoreflect.MessageType) bool {
		expect.Is(expect.Err(protoregistry.GlobalTypes.FindMessageByName(message.Descriptor().FullName())), protoregistry.NotFound)
		return true
	})
}
