package main

import (
	"testing"

	synod "github.com/synod-dev/synod/src/sdk/go"
	"github.com/synod-dev/synod/src/sdk/go/synodtest"
)

func TestRun(t *testing.T) {
	group := synodtest.New(t)
	client := group.Client(t, synod.WithApplication("readme"))

	t.Setenv("SYNOD_CONTROLLER", group.Controller)
	t.Setenv("SYNOD_GROUP", client.Group())
	t.Setenv("SYNOD_APPLICATION", "readme")
	t.Setenv("SYNOD_TIMEOUT", "1m")
	if err := run(t.Context()); err != nil {
		t.Fatal(err)
	}
	if alice, err := synod.MapOf(client, "users", synod.Text).Get(t.Context(), "alice"); alice.Value != "2" {
		t.Fatal(alice, err)
	}
}
