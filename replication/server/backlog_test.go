package server

import (
	"testing"
	"testing/synctest"
)

// The daemon kills a volume server only if Fence fails.
func TestAServerThatReadsNoRequestsDoesNotCountAsFenced(t *testing.T) {
	wantNoLeaks(t)
	synctest.Test(t, func(t *testing.T) {
		ours, _ := packetPair()
		full := fullSocket{ours, make(chan error)}
		s := attach(Config{}, wireOn(full))
		defer close(full.result)
		defer s.Kill()
		for range maxQueue + 1 {
			s.Undrain()
			synctest.Wait()
		}
		wantErr(t, s.post(message{files: fileWith(t, "")}), "not reading its requests")
		wantErr(t, s.Fence(t.Context(), "a move"), "not reading its requests")
	})
}
