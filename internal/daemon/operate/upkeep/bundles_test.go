package upkeep

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"io"
	"path/filepath"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/base/pki"
	"github.com/hanode/hanode/internal/daemon/daemontest"
)

// filesOf lists the files in the archive that write produces.
func filesOf(ctx context.Context, write func(context.Context, io.Writer) error) (names []string, _ error) {
	var b bytes.Buffer
	if err := write(ctx, &b); err != nil {
		return nil, err
	}
	z, err := gzip.NewReader(&b)
	if err != nil {
		return nil, err
	}
	for files := tar.NewReader(z); ; {
		h, err := files.Next()
		if err == io.EOF {
			return names, nil
		} else if err != nil {
			return nil, err
		}
		names = append(names, filepath.Base(h.Name))
	}
}

func TestBundlesAreCompleteOrFail(t *testing.T) {
	r := newRig(t)
	daemontest.Expect(t, result(filesOf(r.ctx, r.h.Backup)), "error(refused)", "has ca.key")
	r.h.Authority = new(pki.Authority)
	daemontest.Expect(t, result(nil, r.h.Backup(r.ctx, io.Discard)), "error(failed)")
	var err error
	if r.h.Authority, err = pki.NewAuthority(daemontest.ClusterID, time.Now()); err != nil {
		t.Fatal(err)
	}
	daemontest.Expect(t, result(filesOf(r.ctx, r.h.Backup)), "backup.json state.pb spec.hcl", pki.CAKeyFile, pki.CAFile)
	daemontest.Expect(t, result(filesOf(r.ctx, r.h.DebugBundle)), "status.json", "stacks.txt", "!"+pki.CAKeyFile)

	client, gone := io.Pipe()
	client.CloseWithError(errInjected)
	daemontest.Expect(t, result(nil, r.h.Backup(r.ctx, gone)), "error(failed)", "injected")
	daemontest.Expect(t, result(nil, r.h.DebugBundle(r.ctx, gone)), "error(failed)", "injected")

	stopped(r)
	failing(r)
	daemontest.Expect(t, result(filesOf(r.ctx, r.h.Backup)), "error(failed) injected")
	daemontest.Expect(t, result(filesOf(r.ctx, r.h.DebugBundle)), "error(failed) injected")
}
