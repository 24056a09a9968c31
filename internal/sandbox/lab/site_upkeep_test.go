package lab

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/base/pki"
)

func onlyForTroubles(t *testing.T) {
	if os.Getenv("HANODE_SITE_TROUBLES") == "" {
		t.Skip("it takes some minutes: make test-sites")
	}
}

// The arbiter's machine is lost with its votes. A new one is joined, and its vote gives lyon the service.
func TestSitesFailOverByAnArbiterThatHasReplacedALostOne(t *testing.T) {
	onlyForTroubles(t)
	rows, err := chooseRows(siteRows(), []string{"site-dead"})
	must(t, err)
	w := twoSites(t, rows[0].stage.siteSetting)
	must(t, w.host(arbiterHost).Die(w.ctx))
	must(t, os.RemoveAll(w.dataDir(arbiterHost)))
	must(t, w.host(arbiterHost).Start(w.ctx))
	w.until("the sites go on without the arbiter", func() error {
		if w.readyAt(w.paris) == nil {
			return errors.New("they still rely on it")
		}
		return nil
	})
	w.addArbiter()
	w.settle()
	if run := w.play(rows[0], 1, 0); len(run.Problems) > 0 || run.Loss[serviceName].StatedMS == 0 {
		t.Errorf("%+v", run)
	}
}

// The node of lyon has a certificate from paris with which two thirds of the time are over.
func TestAGuestRenewsItsCertificateForTheOtherSite(t *testing.T) {
	onlyForTroubles(t)
	w := twoSites(t, siteSetting{})
	w.patience = 2 * time.Minute                                                          // a guest looks once a minute
	dirs, _ := filepath.Glob(filepath.Join(w.dataDir(nodeD), "sites", "*", "guest.json")) // the pattern is good
	if len(dirs) != 1 {
		t.Fatalf("d is a guest in %v", dirs)
	}
	dir := filepath.Dir(dirs[0])
	restartD := func(meanwhile func()) {
		must(t, w.host(nodeD).Die(w.ctx))
		meanwhile()
		w.boot(nodeD)
		w.settle()
	}
	var due string
	restartD(func() { due = ageCertificate(t, dir, w.dataDir(nodeA), 70*24*time.Hour) })
	w.until("d has a new certificate", func() error {
		id, err := pki.LoadIdentity(dir)
		if err == nil && (pki.Serial(id.Cert) == due || pki.RenewAt(id.Cert).Before(time.Now())) {
			err = errors.New("it has one that is due")
		}
		return err
	})
	restartD(func() {})
	w.order(nodeA, "site", "switchover", serviceName, "--yes")
	w.serves(w.lyon)
}

// ageCertificate replaces the certificate in dir by one that was signed so long ago, and returns its serial.
func ageCertificate(t *testing.T, dir, authorityDir string, age time.Duration) string {
	t.Helper()
	old, err := pki.LoadIdentity(dir)
	must(t, err)
	authority, err := pki.LoadAuthority(authorityDir, old.Subject.ClusterID)
	must(t, err)
	key := pki.NewKey()
	request, err := pki.NewRequest(key, old.Subject)
	must(t, err)
	cert, err := authority.Sign(request, old.Subject, time.Now().Add(-age))
	must(t, err)
	aged, err := pki.NewIdentity(cert, key, old.CAs)
	must(t, err)
	must(t, aged.Replace(dir))
	return pki.Serial(cert)
}
