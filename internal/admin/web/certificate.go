package web

import (
	"crypto/tls"
	"sync"
	"time"
)

// certificateReload is how often, at most, the files are read again.
const certificateReload = 10 * time.Second

// Certificate is the console's TLS certificate. It follows its files, so that a renewal needs no restart.
type Certificate struct {
	certFile, keyFile string

	mu     sync.Mutex
	pair   *tls.Certificate
	loaded time.Time
}

// LoadCertificate reads a certificate and its key from PEM files.
func LoadCertificate(certFile, keyFile string) (*Certificate, error) {
	pair, err := tls.LoadX509KeyPair(certFile, keyFile)
	if err != nil {
		return nil, err
	}
	return &Certificate{certFile: certFile, keyFile: keyFile, pair: &pair, loaded: time.Now()}, nil
}

// Get is for tls.Config.GetCertificate. While the files do not form a pair, as in the middle of a renewal, it returns the previous certificate.
func (c *Certificate) Get(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.loaded) >= certificateReload {
		c.loaded = time.Now()
		if pair, err := tls.LoadX509KeyPair(c.certFile, c.keyFile); err == nil {
			c.pair = &pair
		}
	}
	return c.pair, nil
}
