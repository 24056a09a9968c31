package web

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"math/big"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hanode/hanode/internal/api/apitest"
)

func TestABrowserThatDropsTheCookieIsToldWhy(t *testing.T) {
	c := run(t, Config{Clusters: oneCluster(apitest.New())}, "read")
	_, code, _ := strings.Cut(c.Code(Visitor{User: "bob", Role: "read"}), "code=")
	resp, err := plainly.Do(c.request(t, http.MethodPost, "/login", "code="+code))
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	next := c.request(t, http.MethodGet, resp.Header.Get("Location"), "")
	next.Header.Del("Cookie")
	if status, body := answered(t, next); status != http.StatusUnauthorized || !strings.Contains(body, "did not accept the login cookie") {
		t.Errorf("without the cookie: %d %s", status, body)
	}
	next.AddCookie(resp.Cookies()[0])
	if status, _ := answered(t, next); status != http.StatusSeeOther {
		t.Errorf("with the cookie: %d", status)
	}
}

func TestARenewedCertificateIsUsedWithoutARestart(t *testing.T) {
	certFile, keyFile := filepath.Join(t.TempDir(), "cert"), filepath.Join(t.TempDir(), "key")
	write := func(file, kind string, der []byte, err error) {
		t.Helper()
		if err == nil {
			err = os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	issue := func(serial int64) (writeKey func()) {
		public, private, _ := ed25519.GenerateKey(rand.Reader)
		template := &x509.Certificate{SerialNumber: big.NewInt(serial)}
		der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
		write(certFile, "CERTIFICATE", der, err)
		return func() {
			der, err := x509.MarshalPKCS8PrivateKey(private)
			write(keyFile, "PRIVATE KEY", der, err)
		}
	}
	issue(1)()
	c, err := LoadCertificate(certFile, keyFile)
	if err != nil {
		t.Fatal(err)
	}
	later := func() int64 {
		c.loaded = c.loaded.Add(-certificateReload)
		pair, _ := c.Get(nil)
		return pair.Leaf.SerialNumber.Int64()
	}
	writeKey := issue(2)
	if got := later(); got != 1 {
		t.Errorf("before the new key is written: certificate %d", got)
	}
	writeKey()
	if got := later(); got != 2 {
		t.Errorf("after the renewal: certificate %d", got)
	}
}
