package nlmsg

import (
	"testing"

	"pgregory.net/rapid"

	"github.com/hanode/hanode/internal/test/seed"
)

func TestTheKernelsMessagesCannotMakeUsPanic(t *testing.T) {
	seed.Check(t, func(rt *rapid.T) {
		b := rapid.SliceOfN(rapid.Byte(), 0, 200).Draw(rt, "bytes")
		Each(b, func(_, flags uint16, _ uint32, body []byte) { _ = AckError(flags|0x300, body) })
		ParseLink(b)
	})
}
