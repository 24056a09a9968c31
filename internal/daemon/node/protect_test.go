package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/daemon/disks"
	"github.com/hanode/hanode/internal/test/tier"
)

func TestOtherProgramsCannotWriteToABackingDirectory(t *testing.T) {
	needNamespace(t)
	at := placeForVolume(t)
	tr, _ := newAlone(t)
	ctx, cancel := context.WithTimeout(t.Context(), tier.Hang)
	defer cancel()
	if _, err := tr.a.operator.Specs.Apply(ctx, api.ApplyRequest{Text: fmt.Sprintf(withVolume, `"a"`, at)}, nil); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the volume is writable", func() bool {
		return isVolume(at) && os.WriteFile(filepath.Join(at, "inside"), nil, 0o600) == nil
	})
	if err := os.WriteFile(filepath.Join(disks.Besides(at), "tree", "outside"), nil, 0o600); !errors.Is(err, syscall.EROFS) {
		t.Errorf("a write to the backing directory returned %v, want EROFS", err)
	}
}
