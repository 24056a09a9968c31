package api_test

import (
	"os"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/api/apitest"
)

func TestADeletedSocketIsCreatedAgain(t *testing.T) {
	socket := serve(t, apitest.New())
	if err := os.Remove(socket); err != nil {
		t.Fatal(err)
	}
	client := api.Dial(socket)
	defer client.Close()
	for deadline := time.Now().Add(15 * time.Second); ; time.Sleep(50 * time.Millisecond) {
		if _, err := client.Version(t.Context()); err == nil {
			return
		} else if time.Now().After(deadline) {
			t.Fatal(err)
		}
	}
}
