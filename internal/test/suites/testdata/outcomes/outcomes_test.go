// Package outcomes has a test for each result that a suite must tell apart.
package outcomes

import (
	"testing"

	"github.com/hanode/hanode/internal/test/tier"
)

func TestPasses(t *testing.T)      { tier.Timing(t) }
func TestFails(t *testing.T)       { t.Fail() }
func TestNotSelected(t *testing.T) { t.Skip(tier.NotSelected) }
func TestSkips(t *testing.T)       { t.Run("inner", func(t *testing.T) { t.Skip("needs a program") }) }
