package site

import (
	"io"
	"net"
	"testing"
	"testing/synctest"
)

func TestInvalidMessagesAndSilenceAreErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for sent, phrase := range map[string]string{
			"": "timeout", "\x00\x00\x00\x02{": "timeout", "\x7f\x00\x00\x00": "too large", "\x00\x00\x00\x01{": "unexpected end",
		} {
			here, there := net.Pipe()
			go io.WriteString(there, sent)
			wantText(t, receive(here, new(answer)), phrase)
		}
		here, _ := net.Pipe()
		wantText(t, send(here, answer{}), "timeout")
		wantText(t, send(here, answer{Body: []byte("{")}), "unexpected end")
		wantText(t, send(here, make([]byte, maxMessage)), "too large")
	})
}
