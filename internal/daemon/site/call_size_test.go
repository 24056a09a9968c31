package site

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
)

func TestAnOversizedAnswerFailsOnlyItsOwnCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, _ := pipedGuest(t, map[string]Handler{"a": func(_ context.Context, _ Caller, body json.RawMessage) (any, error) {
			var size int
			err := json.Unmarshal(body, &size)
			return strings.Repeat("x", size), err
		}})
		if err := g.call(t.Context(), "a", "ask", maxMessage, nil); err == nil || errors.Is(err, ErrUnreached) {
			t.Errorf("the oversized answer arrives as %v", err)
		}
		if err := g.call(t.Context(), "a", "ask", 1, nil); err != nil {
			t.Errorf("the next call: %v", err)
		}
	})
}
